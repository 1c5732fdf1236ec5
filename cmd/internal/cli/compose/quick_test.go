package compose_test

import (
	"bufio"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// waves is a daemon that answers a request only once all others of its wave have arrived. So a client that passes has waited for no
// more round trips than there are waves, and one that asks in turn hangs.
func waves(t *testing.T, all ...map[string]string) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	for _, wave := range all {
		var arrived sync.WaitGroup
		arrived.Add(len(wave))
		for path, body := range wave {
			d.Handle(path, func(w http.ResponseWriter, r *http.Request) {
				arrived.Done()
				arrived.Wait()
				clitest.JSON(200, body)(w, r)
			})
		}
	}
	unexpected := func(_ http.ResponseWriter, r *http.Request) { t.Errorf("%s costs another round trip", r.URL) }
	d.Handle("HEAD /_ping", unexpected)
	d.Handle("GET /cluster/status", unexpected)
	d.Handle("/cluster/dial", func(w http.ResponseWriter, _ *http.Request) { serveNode(d, w) })
	return d
}

// serveNode consents to a connection to a node only after its first request, which it passes to the same daemon.
func serveNode(d *clitest.Daemon, w http.ResponseWriter) {
	conn, buffered, _ := http.NewResponseController(w).Hijack()
	defer conn.Close()
	framed := chunked.New(conn, buffered.Reader)
	request, err := http.ReadRequest(bufio.NewReader(framed))
	if err != nil {
		return
	}
	io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\n"+api.NodeHeader+": h1\r\n\r\n")

	daemon, err := net.Dial("unix", strings.TrimPrefix(d.Host, "unix://"))
	if err != nil {
		return
	}
	defer daemon.Close()
	request.Close = true
	request.Write(daemon)
	io.Copy(framed, daemon)
	framed.CloseWrite()
}

func TestDailyVerbsWaitForFewRoundTrips(t *testing.T) {
	folder(t, map[string]string{"compose.yaml": "services: {web: {image: a}}"})
	first := map[string]string{
		"/cluster/stacks/shop/variables": `{}`,
		"/cluster/rollouts": `[{"Service": {"ID": "w", "Spec": {"Name": "shop_web", "Mode": {"Replicated": {"Replicas": 1}},
			"TaskTemplate": {"ContainerSpec": {}}}}, "Running": 1}]`,
		"/nodes": `[{"ID": "n", "Description": {"Hostname": "h1"}, "Status": {"State": "ready"}}, {"Spec": {"Availability": "drain"}}]`,
		"/tasks": `[{"ID": "t", "ServiceID": "w", "Slot": 1, "NodeID": "n", "Spec": {"ContainerSpec": {}},
			"Status": {"State": "running", "ContainerStatus": {"ContainerID": "c"}}}]`,
	}

	d := waves(t, first, map[string]string{"/containers/json": `[{"Id": "c", "State": "running", "Status": "Up 3 days"}]`})
	if r := clitest.Run(t, d, "compose", "ps"); !strings.Contains(r.Out, "Up 3 days") || len(d.Requests()) != len(first)+2 {
		t.Errorf("%+v after %q", r, d.Requests())
	}

	twoReplicas := maps.Clone(first)
	twoReplicas["/tasks"] = strings.Replace(first["/tasks"], "[", `[{"ID": "u", "ServiceID": "w", "Slot": 2, "NodeID": "n",
		"Spec": {"ContainerSpec": {}}, "Status": {"State": "running", "ContainerStatus": {"ContainerID": "d"}}}, `, 1)
	d = waves(t, twoReplicas, map[string]string{
		"/containers/c/top": `{"Titles": ["CMD"], "Processes": [["first"]]}`,
		"/containers/d/top": `{"Titles": ["CMD"], "Processes": [["second"]]}`,
	})
	if r := clitest.Run(t, d, "compose", "top"); !regexp.MustCompile(`first\n.*second\n`).MatchString(r.Out) {
		t.Errorf("%+v after %q", r, d.Requests())
	}

	first["/cluster/stacks/shop"] = `{}`
	d = waves(t, first, map[string]string{"/containers/c/exec": `{"Id": "e"}`}, map[string]string{"/exec/e/json": `{"ExitCode": 7}`})
	d.Handle("/exec/e/start", clitest.Hijack(func(net.Conn, io.Reader) {}))
	if r := clitest.Run(t, d, "compose", "exec", "web", "true"); r.Code != 7 || len(d.Requests()) != len(first)+2*3 {
		t.Errorf("%+v after %q", r, d.Requests())
	}
}
