package cli_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/creack/pty"
	"github.com/mattn/go-runewidth"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// twoStacks is a manager without containers, whose stacks shop and blog both have a service web.
func twoStacks(t *testing.T) *clitest.Daemon {
	t.Helper()
	var services []string
	for _, name := range []string{"shop_web", "shop_db", "blog_web"} {
		services = append(services, `{"Spec":{"Name":"`+name+`","Labels":{"com.docker.stack.namespace":"`+name[:4]+`"}}}`)
	}

	d := clitest.Start(t)
	d.Handle("GET /services", clitest.JSON(200, `[{"Spec":{"Name":"solo"}},`+strings.Join(services, ",")+`]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[{"Description":{"Hostname":"host1"}},{"Description":{"Hostname":"host2"}}]`))
	d.Handle("GET /copies/status", clitest.JSON(200, `[{"Volume":"here","Host":"host1"},{"Volume":"shop_data","Host":"host2"}]`))
	d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{"Releases":[{"Number":1,"State":"deployed"},{"Number":2,"State":"failed"}]}`))
	d.Handle("GET /volumes", clitest.JSON(200, `{"Volumes":[{"Name":"here"}]}`))
	d.Handle("/containers/{name}/", func(w http.ResponseWriter, r *http.Request) {
		clitest.Fail(404, "No such container: "+r.PathValue("name"))(w, r)
	})
	return d
}

// screenOf returns what a command shows on a terminal of that width.
func screenOf(t *testing.T, d *clitest.Daemon, width uint16, line string) string {
	t.Helper()
	t.Setenv("NO_COLOR", "1")
	u := newTerminal(t)
	if err := pty.Setsize(u.master, &pty.Winsize{Rows: 33, Cols: width}); err != nil {
		t.Fatal(err)
	}

	if code := <-u.run(d, strings.Fields(line)...); code != 0 {
		t.Errorf("%s: code %d", line, code)
	}
	u.typeKeys("THE END\n") // the terminal's own echo comes behind all that was written
	u.waitFor("THE END")

	u.mu.Lock()
	defer u.mu.Unlock()
	return strings.ReplaceAll(u.screen.String(), "\r\n", "\n")
}

func TestHintsNameTheCommand(t *testing.T) {
	d := twoStacks(t)
	wantEnd := func(line, want string) {
		t.Helper()
		r := clitest.Run(t, d, strings.Fields(line)...)
		if got := strings.ReplaceAll(r.Err, " --host "+d.Host, ""); r.Code == 0 || !strings.HasSuffix(got, want+"\n") {
			t.Errorf("%s: %d, %s", line, r.Code, got)
		}
	}

	for line, want := range map[string]string{
		"logs -f shop_web":           "No such container: shop_web: it is a service: run `minictl service logs -f shop_web`",
		"container logs solo -t":     "run `minictl service logs solo -t`",
		"exec -u db db id db":        "run `minictl service exec -u db shop_db id db`",
		"restart shop_web":           "run `minictl compose -p shop restart web`",
		"stop solo":                  "run `minictl service ps solo`",
		"logs nobody":                "No such container: nobody",
		"service logs web":           "run `minictl service logs blog_web` or `minictl service logs shop_web`",
		"service exec db.1 sh":       "run `minictl service exec shop_db.1 sh`",
		"port-forward db 5432":       "run `minictl port-forward shop_db 5432`",
		"service scale db=2":         "run `minictl service scale shop_db=2`",
		"service rebalance shop_web": "page not found",
		"up":                         "use 'minictl deploy', or 'minictl compose up'",
		"up -d":                      "use 'minictl deploy', or 'minictl compose up'",
		"status":                     "use 'minictl cluster status'",
		"service run web sh":         "use 'minictl service exec' for a replica that runs, or 'minictl compose run' for a new container",
	} {
		wantEnd(line, want)
	}

	folder := filepath.Join(t.TempDir(), "shop")
	if err := os.Mkdir(folder, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Chdir(folder)
	wantEnd("service logs web", "in front: run `minictl service logs shop_web`")
}

func TestErrorsHaveNoStatusOfGRPC(t *testing.T) {
	d := clitest.Start(t)
	inUse := clitest.Fail(400, "rpc error: code = InvalidArgument desc = secret 'key' is in use")
	d.Handle("DELETE /secrets/key", inUse)
	d.Handle("POST /secrets/create", inUse)
	d.Handle("GET /secrets", clitest.JSON(200, `[{"ID":"key"}]`))
	for _, list := range []string{"services", "networks", "configs"} {
		d.Handle("GET /"+list, clitest.JSON(200, `[]`))
	}
	d.Handle("GET /services/web", clitest.JSON(200, `{"Spec":{"TaskTemplate":{"ContainerSpec":{}}}}`))
	d.Handle("GET /services/web/logs", clitest.JSON(200, clitest.Frame(3, "rpc error: code = Unknown desc = secret 'key' is in use")))

	for _, line := range []string{"secret create key -", "secret rm key", "stack rm shop", "service logs web"} {
		r := clitest.RunInput(t, d, "hunter2", strings.Fields(line)...)
		if !strings.Contains(r.Err, ": secret 'key' is in use") || strings.Contains(r.Err, "rpc") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestCompletionOfTheCluster(t *testing.T) {
	d := twoStacks(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("compose.yaml", []byte("services: {web: {image: a}, db: {image: b}}"), 0o644); err != nil {
		t.Fatal(err)
	}

	for line, want := range map[string]string{
		"stack rollback ":               "blog shop",
		"stack rollback shop --to ":     "1",
		"stack files s":                 "shop",
		"stack history s":               "shop",
		"deploy --home ":                "host1 host2",
		"deploy web ":                   "db",
		"service bind shop_":            "shop_web shop_db",
		"service bind shop_db ":         "host1 host2",
		"service bind shop_db host1 ":   "",
		"service volumes s":             "shop_db shop_web solo",
		"service rebalance solo s":      "shop_db shop_web",
		"volume move ":                  "here shop_data",
		"volume move shop_data ":        "here host1 host2",
		"volume move shop_data --from ": "host1 host2",
	} {
		r := clitest.Run(t, d, strings.Split("__complete "+line, " ")...)
		if got := strings.Join(strings.Fields(r.Out), " "); got != strings.TrimSpace(want+" :4") {
			t.Errorf("%s: %q, want %q and no files", line, got, want)
		}
	}
}

func TestListsSayThatTheyArePartial(t *testing.T) {
	d := twoStacks(t)
	d.Handle("GET /containers/json", clitest.JSON(200, `[{"Id":"`+id+`","Names":["/near"]}]`))
	d.Handle("GET /cluster/containers", clitest.JSON(200, `[{"ID":"`+id+`","State":"running"},{"ID":"far","State":"running"}]`))

	for line, want := range map[string]string{
		"ps":                "Only this host's containers are shown. Other hosts have 1 more: minictl cluster ps\n",
		"stats --no-stream": "Only this host's containers are shown. Other hosts have 1 more: minictl compose stats, or",
		"volume ls":         "Only this host's volumes are shown. Other hosts have 1 more: minictl volume copies\n",
	} {
		if screen := screenOf(t, d, 120, line); !strings.Contains(screen, want) {
			t.Errorf("%s:\n%s", line, screen)
		}
		if r := clitest.Run(t, d, strings.Fields(line)...); r.Err != "" {
			t.Errorf("%s in a script: %+v", line, r)
		}
	}

	if screen := screenOf(t, d, 120, "ps -q") + screenOf(t, hello(t, "alone"), 120, "ps"); strings.Contains(screen, "Only") {
		t.Errorf("for IDs, and without other hosts:\n%s", screen)
	}
}

// A person gets 120 columns with nothing cut short that names a thing. A program gets everything.
func TestTablesFit(t *testing.T) {
	const version, node = "0.0.0-20261227131141-e447c0a0aaaa", "aaaaaaaaaaaaaaaaaaaaaaaaa"
	d := clitest.Start(t)
	d.Handle("GET /nodes", clitest.JSON(200, `[{"ID":"`+node+`","Spec":{"Role":"worker","Availability":"active"}}]`))
	d.Handle("GET /cluster/status", clitest.JSON(200, `{"Verdict":"1 problem",
		"Findings":[{"Severity":"warning","Cause":"Too old."},{"Severity":"note","Cause":"Versions differ."}],
		"Nodes":[{"ID":"`+node+`","Name":"production-1","Status":"Ready","Role":"voter","Leader":true,"Addr":"192.168.66.11:7946",
		"DataPathAddr":"192.168.66.11","Version":"`+version+`","NAT":true,"Path":{"Encrypted":true,"RoundTrip":21000000}}]}`))
	d.Handle("GET /cluster/containers", clitest.JSON(200, `[{"Host":"production-1","Name":"shop_web.1.`+node+`","State":"running",
		"Image":"shop-web:latest@sha256:`+id+`","Health":"healthy","Networks":["ingress","shop_default"]}]`))

	for line, c := range map[string]struct{ shown, whole string }{
		"node ls":        {"encrypted, direct, 21 ms", version},
		"cluster status": {"- Too old.\n- Note: Versions differ.\n", node},
		"cluster ps":     {"shop-web:latest", "@sha256:" + id},
	} {
		for _, width := range []uint16{120, 0} {
			screen := screenOf(t, d, width, line)
			for row := range strings.SplitSeq(screen, "\n") {
				if runewidth.StringWidth(row) > 120 || strings.Contains(row, "…") || !strings.Contains(screen, c.shown) {
					t.Fatalf("%s on %d columns:\n%s", line, width, screen)
				}
			}
		}

		for _, out := range []string{screenOf(t, d, 120, line+" --no-trunc"), clitest.Run(t, d, strings.Fields(line)...).Out} {
			if !strings.Contains(out, c.whole) {
				t.Errorf("%s lacks %s:\n%s", line, c.whole, out)
			}
		}
	}
}

func TestHelpLeadsFromNodeAddToDeploy(t *testing.T) {
	help := clitest.Run(t, clitest.Start(t), "--help").Out
	top, _, _ := strings.Cut(help, "Common Commands:")
	for _, want := range []string{"Examples:\n  minictl node add ", "\n  minictl deploy ", "\n  node ", "\n  deploy "} {
		if !strings.Contains(top, want) {
			t.Errorf("no %q at the top of the help:\n%s", want, top)
		}
	}
}

// Just after service bind has given a replica another host, the old host is nothing to speak of.
func TestServiceExecPassesOverAStrandedReplica(t *testing.T) {
	d := replicas(t, nil, "old 1 n3 running shutdown", "new 1 n2 preparing running")
	d.Handle("GET /nodes/n3", clitest.JSON(200, `{"Status":{"State":"down"}}`))

	want := "minictl: no replica of service web is running: see `minictl service ps web`\n"
	if r := clitest.Run(t, d, "service", "exec", "web", "sh"); r.Err != want {
		t.Errorf("%+v", r)
	}
}
