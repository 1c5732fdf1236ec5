package cli_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// cutHere in a node's output breaks the connection on its way.
const cutHere = "(cut here)"

// manager returns a daemon that connects its clients to these nodes.
func manager(t *testing.T, nodes map[string]*clitest.Daemon) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)

	d.Handle("POST "+endpoint.ClusterDial.Path, func(w http.ResponseWriter, r *http.Request) {
		name := r.URL.Query().Get("node")
		if nodes[name] == nil {
			clitest.Fail(http.StatusNotFound, "node "+name+" not found")(w, r)
			return
		}

		node, err := net.Dial("unix", strings.TrimPrefix(nodes[name].Host, "unix://"))
		if err != nil {
			clitest.Fail(http.StatusBadGateway, err.Error())(w, r)
			return
		}
		defer node.Close()

		conn, in, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n%s: %s\r\n\r\n", api.NodeHeader, name)

		client := chunked.New(conn, in)
		go func() {
			io.Copy(node, client)
			node.(*net.UnixConn).CloseWrite()
		}()
		pass(client, node)
	})
	return d
}

func pass(client *chunked.Conn, node io.Reader) {
	for b := make([]byte, 4096); ; {
		n, err := node.Read(b)
		before, _, cut := strings.Cut(string(b[:n]), cutHere)
		if io.WriteString(client, before); cut {
			return
		}
		if err != nil {
			client.CloseWrite()
			return
		}
	}
}

// shouting returns a node whose containers return their input in capitals, followed by tail, and exit with 3.
func shouting(t *testing.T, tail string) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	d.Handle("GET /containers/{id}/json", clitest.JSON(200, `{"Config":{}}`))
	d.Handle("POST /containers/{id}/exec", clitest.JSON(201, `{"Id":"e1"}`))
	d.Handle("GET /exec/e1/json", clitest.JSON(200, `{"ExitCode":3}`))

	d.Handle("POST /exec/e1/start", clitest.Hijack(func(conn net.Conn, in io.Reader) {
		b, _ := io.ReadAll(in)                     // up to the client's half-close
		_, input, _ := strings.Cut(string(b), "}") // the request's body comes first
		io.WriteString(conn, clitest.Frame(1, strings.ToUpper(strings.TrimSpace(input)))+tail)
	}))
	return d
}

func onlyDialled(t *testing.T, d *clitest.Daemon) {
	t.Helper()
	if got := slices.DeleteFunc(d.Requests(), func(r string) bool { return r == "POST "+endpoint.ClusterDial.Path }); len(got) > 0 {
		t.Errorf("the local daemon was asked %q", got)
	}
}

func TestNodeTakesEveryKindOfCommand(t *testing.T) {
	host2 := shouting(t, "")
	host2.Handle("DELETE /containers/web", clitest.Empty(204))
	host2.Handle("GET /secrets", clitest.JSON(200, `[{"ID":"s1"}]`))
	host2.Handle("POST /services/web/rebalance", clitest.Empty(200))
	d := manager(t, map[string]*clitest.Daemon{"host2": host2})

	for line, want := range map[string]clitest.Result{
		"--node host2 rm -f web":             {Out: "web\n"},
		"rm -f web --node=host2":             {Out: "web\n"},
		"container --node host2 rm web":      {Out: "web\n"},
		"--node host2 exec -i web cat":       {Out: "HELLO", Code: 3},
		"--node host2 secret ls -q":          {Out: "s1\n"},
		"service rebalance --node host2 web": {Out: "web\n"},
	} {
		if got := clitest.RunInput(t, d, "hello", strings.Fields(line)...); got != want {
			t.Errorf("%s: %+v", line, got)
		}
	}

	r := clitest.RunInput(t, d, "DELETE /containers/web HTTP/1.1\r\nHost: x\r\n\r\n", "--node", "host2", "system", "dial-stdio")
	if !strings.HasPrefix(r.Out, "HTTP/1.1 204") || r.Code != 0 {
		t.Errorf("dial-stdio: %+v", r)
	}
	onlyDialled(t, d)
}

func TestNodeThroughSSH(t *testing.T) {
	noWhere(t)
	d, bin := manager(t, map[string]*clitest.Daemon{"host2": shouting(t, "")}), programs(t)
	script(t, bin, "ssh", `for last; do :; done; MINICTL_HOST=`+d.Host+` exec sh -c "$last"`)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))

	if r := plain(t, t.TempDir(), "-H", "ssh://host1", "--node", "host2", "exec", "-i", "web", "cat"); r.Code != 3 || r.Err != "" {
		t.Errorf("%+v", r)
	}
	onlyDialled(t, d)
}

func TestNodeNeverFallsBackToThisHost(t *testing.T) {
	old, agreeable, raw := clitest.Start(t), clitest.Start(t), clitest.Start(t)
	agreeable.Handle("POST "+endpoint.ClusterDial.Path, clitest.Empty(200))
	raw.Handle("POST "+endpoint.ClusterDial.Path, clitest.Hijack(func(net.Conn, io.Reader) {}))

	const unable = "cannot reach node host2: this daemon passes no commands on: it is not minictl's, or of another release"
	for d, want := range map[*clitest.Daemon]string{
		old: unable, agreeable: unable, raw: unable,
		manager(t, nil): "Error response from daemon: node host2 not found",
	} {
		for line, code := range map[string]int{"rm -f web": 1, "run --rm busybox": 125, "service rm web": 1, "cluster status": 1} {
			r := clitest.Run(t, d, strings.Fields("--node host2 "+line)...)
			if r.Code != code || r.Err != "minictl: "+want+"\n" {
				t.Errorf("%s: %+v, want %s", line, r, want)
			}
		}
		onlyDialled(t, d)
	}
}

func TestNodeIsRefusedWhereItMeansNothing(t *testing.T) {
	d := clitest.Start(t)
	for line, want := range map[string]string{
		"--node= rm -f web":           "want the name or ID of a node",
		"rm -f web --node=":           "want the name or ID of a node",
		"--node host2 context use x":  "context concerns only the machine that it is typed on",
		"context ls --node host2":     "context concerns only",
		"--node host2 login -u me":    "login concerns only",
		"--node host2 logout":         "logout concerns only",
		"--node host2 dns web":        "dns concerns only",
		"--node host2 completion zsh": "completion concerns only",
	} {
		if r := clitest.Run(t, d, strings.Fields(line)...); r.Code == 0 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", line, r)
		}
	}

	if got := d.Requests(); len(got) > 0 {
		t.Errorf("the daemon was asked %q", got)
	}
}

func TestOutputThatIsCutShortIsAnError(t *testing.T) {
	d := manager(t, map[string]*clitest.Daemon{"host2": shouting(t, cutHere)})

	r := clitest.RunInput(t, d, "dump", "--node", "host2", "exec", "-i", "db", "cat")
	if r.Code != 125 || r.Out != "DUMP" || !strings.HasPrefix(r.Err, "minictl: lost the connection to node host2: ") {
		t.Errorf("%+v", r)
	}
}

func TestElsewherePrintsTheCommand(t *testing.T) {
	d := clitest.Start(t)
	for name, hosts := range map[string][]string{"db": {"host2"}, "twin": {"host2", "host3"}} {
		d.Handle("/containers/"+name+"/", func(w http.ResponseWriter, r *http.Request) {
			w.Header()[api.ElsewhereHeader] = hosts
			clitest.Fail(404, "No such container: "+name+" (it is on "+strings.Join(hosts, " and ")+")")(w, r)
		})
	}
	d.Handle("GET /volumes/data/export", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.ElsewhereHeader, "host2")
		clitest.Fail(404, "get data: no such volume (it is on host2)")(w, r)
	})
	d.Handle("GET /tasks", clitest.Fail(503, "This node is not a swarm manager."))
	d.Handle("POST /containers/5/stop", clitest.Empty(204))

	on := func(node, line string) string {
		return "`minictl --node " + node + " --host " + d.Host + " " + line + "`"
	}
	for line, want := range map[string]string{
		"logs -f db":     "minictl: Error response from daemon: No such container: db (it is on host2): run " + on("host2", "logs -f db") + "\n",
		"logs twin":      "): run " + on("host2", "logs twin") + " or " + on("host3", "logs twin") + "\n",
		"stop -t 5 5 db": "): run " + on("host2", "stop -t 5 db") + "\n",

		"volume export data": "): run " + on("host2", "volume export data") + "\n",
	} {
		if r := clitest.Run(t, d, strings.Fields(line)...); !strings.Contains(r.Err, want) {
			t.Errorf("%s: %q, want %q", line, r.Err, want)
		}
	}

	args := []string{"exec", "-e", "A=b c", "db", "sh", "-c", `echo "it's $A" > ~/*; #!`, "", "a\\b"}
	_, printed, _ := strings.Cut(strings.TrimSuffix(clitest.Run(t, d, args...).Err, "`\n"), d.Host)
	if out, err := exec.Command("sh", "-c", `printf '%s\n' `+printed).Output(); err != nil || string(out) != strings.Join(args, "\n")+"\n" {
		t.Errorf("a shell reads %s as\n%s%v", printed, out, err)
	}

	r := clitest.Run(t, manager(t, map[string]*clitest.Daemon{"worker": d}), "--node", "worker", "logs", "db")
	if !strings.HasSuffix(r.Err, "(it is on host2)\n") {
		t.Errorf("another host has a command suggested: %s", r.Err)
	}
}

// replicas returns a manager that knows these tasks, each given as "ID SLOT NODE STATE DESIRED". A task's container has its ID.
func replicas(t *testing.T, nodes map[string]*clitest.Daemon, tasks ...string) *clitest.Daemon {
	t.Helper()
	var list []string
	for _, task := range tasks {
		f := strings.Fields(task)
		list = append(list, fmt.Sprintf(`{"ID":%q,"Slot":%s,"NodeID":%q,"Status":{"State":%q,"ContainerStatus":{"ContainerID":%[1]q}},"DesiredState":%[5]q}`,
			f[0], f[1], f[2], f[3], f[4]))
	}

	d := manager(t, nodes)
	d.Handle("GET /tasks", clitest.JSON(200, "["+strings.Join(list, ",")+"]"))
	d.Handle("GET /services", clitest.JSON(200, `[{"Spec":{"Name":"web"}}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[{"Description":{"Hostname":"host2"}}]`))
	return d
}

func TestServiceExecChoosesAReplica(t *testing.T) {
	nodes := map[string]*clitest.Daemon{"n1": shouting(t, ""), "n2": shouting(t, "")}
	web := replicas(t, nodes,
		"failed 1 n1 failed shutdown", "old 1 n1 running shutdown", "new 1 n2 starting running",
		"third 3 n1 running running", "second 2 n2 running running", "gone 4 n1 shutdown shutdown")
	global := replicas(t, nodes, "agent1 0 n1 running running", "agent2 0 n2 running running")

	for _, c := range []struct {
		d               *clitest.Daemon
		ref, node, task string
	}{
		{web, "web", "n2", "second"},
		{web, "web.3", "n1", "third"},
		{web, "web.1", "n2", "new"},
		{web, "web.1.old", "n1", "old"},
		{global, "web.n2", "n2", "agent2"},
	} {
		r := clitest.RunInput(t, c.d, "hello", "service", "exec", "-i", "-e", "A=b", "-u", "me", "-w", "/tmp", c.ref, "cat", "-n")
		if r != (clitest.Result{Out: "HELLO", Code: 3}) {
			t.Fatalf("%s: %+v", c.ref, r)
		}

		body := nodes[c.node].Find(t, "POST", "/containers/"+c.task+"/exec").Body
		for _, want := range []string{`"User":"me"`, `"Env":["A=b"]`, `"WorkingDir":"/tmp"`, `"Cmd":["cat","-n"]`} {
			if !strings.Contains(body, want) {
				t.Errorf("%s: no %s in %s", c.ref, want, body)
			}
		}
	}

	for _, ref := range []string{"web.4", "web.9", "web.", "web.n1"} {
		want := "minictl: replica " + ref + " is not running: see `minictl service ps web`\n"
		if r := clitest.Run(t, web, "service", "exec", ref, "sh"); r.Code != 1 || r.Err != want {
			t.Errorf("%s: %+v", ref, r)
		}
	}

	none := replicas(t, nil)
	r := clitest.Run(t, none, "--node", "host2", "service", "exec", "web", "sh")
	filters := none.Find(t, "GET", "/tasks").Query.Get("filters")
	if !strings.Contains(r.Err, "no replica of service web is running on node host2") || !strings.Contains(filters, `"node":{"host2":true}`) {
		t.Errorf("%+v, filters %s", r, filters)
	}
}

func TestCompletionAcrossHosts(t *testing.T) {
	d := replicas(t, map[string]*clitest.Daemon{"host2": hello(t, "far")}, "a 2 n1 running running", "b 1 n1 running running")

	for line, want := range map[string]string{
		"--node h":                    "host2\n:4\n",
		"logs --node h":               "host2\n:4\n",
		"--node host2 logs f":         "far\n:4\n",
		"service exec w":              "web\n:4\n",
		"--node host2 service exec w": "web\n:4\n",
		"service exec web.":           "web.1\nweb.2\n:4\n",
	} {
		if r := clitest.Run(t, d, strings.Fields("__complete "+line)...); r.Out != want {
			t.Errorf("%s: %q, want %q", line, r.Out, want)
		}
	}
}
