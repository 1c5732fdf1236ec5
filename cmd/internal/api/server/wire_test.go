package server

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// The golden files pin the API as it was released. Other programs use it, so a change may add routes and fields to these
// files, but must not alter or remove any that the manual shows.
var update = flag.Bool("update", false, "write the golden files")

func checkGolden(t *testing.T, name, got string) {
	t.Helper()
	file := "testdata/" + name + ".golden"
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	gotLines := strings.Split(got+"(end)", "\n")
	for i, line := range strings.Split(string(want)+"(end)", "\n") {
		if gotLines[i] != line {
			t.Fatalf("%s:%d differs; -update and git diff show all differences\n got %s\nwant %s", file, i+1, gotLines[i], line)
		}
	}
}

// situation is the state of the host that gets a request, and where the request comes from.
type situation struct {
	swarmState         string
	witness            bool
	remote             bool
	noOptionalBackends bool
}

var onManager = situation{swarmState: "active/manager"}

// serve returns the response to r, and a description of the response and of the back ends' calls.
func (s situation) serve(r *http.Request) (*httptest.ResponseRecorder, string) {
	spy := &spyBackend{swarmState: s.swarmState}
	cfg := spy.config()
	if s.witness {
		cfg.Witness = func() string { return "this host is a witness" }
	}
	if s.noOptionalBackends {
		cfg.Copies, cfg.Stacks, cfg.DeployImages, cfg.Edge, cfg.OneOff, cfg.Doctor, cfg.Overview = nil, nil, nil, nil, nil, nil, nil
		cfg.DNS = nil
	}

	ctx, cancel := context.WithCancel(r.Context())
	cancel()
	if s.remote {
		ctx = router.WithConn(ctx, remoteConn{})
	}

	w := httptest.NewRecorder()
	New(cfg).ServeHTTP(w, r.WithContext(ctx))
	response := strings.TrimSpace(fmt.Sprintf("%d %s %s", w.Code, w.Header().Get("Content-Type"), w.Body))
	return w, "\t" + strings.Join(append(spy.calls, response), "\n\t") + "\n"
}

// describe serves a request such as "GET /tasks/{id}".
func (s situation) describe(request, body string) string {
	request = strings.NewReplacer("*", "GET", "{id}", "x", "{name}", "x", "{name...}", "x/y").Replace(request)
	method, target, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	_, description := s.serve(r)
	return description
}

// allRoutes returns the method and the pattern of each route, sorted.
func allRoutes() []string {
	var routes []string
	for _, r := range (Config{}).routes(nil) {
		routes = append(routes, r.Method+" "+r.Pattern)
	}
	slices.Sort(routes)
	return routes
}

// TestWireRoutes pins what each route does on a manager, and whether it reads a JSON body.
func TestWireRoutes(t *testing.T) {
	var got strings.Builder
	for _, route := range allRoutes() {
		outcome := onManager.describe(route, "")
		got.WriteString(route + "\n" + outcome)
		if broken := onManager.describe(route, "{"); broken != outcome {
			got.WriteString("\twith a broken body:" + broken)
		}
	}
	checkGolden(t, "routes", got.String())
}

// TestWireAccess pins the routes whose outcome differs from that on a manager, grouped by situation and outcome.
func TestWireAccess(t *testing.T) {
	routesByOutcome := map[string][]string{}
	for name, s := range map[string]situation{
		"on a worker":                {swarmState: "active/worker"},
		"on a witness":               {swarmState: "active/manager", witness: true},
		"from another host":          {swarmState: "active/manager", remote: true},
		"outside a cluster":          {swarmState: "inactive"},
		"without optional back ends": {swarmState: "active/manager", noOptionalBackends: true},
		"without them and a cluster": {swarmState: "inactive", noOptionalBackends: true},
	} {
		for _, route := range allRoutes() {
			if outcome := s.describe(route, ""); outcome != onManager.describe(route, "") {
				key := name + ":\n" + outcome
				routesByOutcome[key] = append(routesByOutcome[key], route)
			}
		}
	}

	var groups []string
	for _, key := range slices.Sorted(maps.Keys(routesByOutcome)) {
		groups = append(groups, key+strings.Join(routesByOutcome[key], "\n")+"\n")
	}
	checkGolden(t, "access", strings.Join(groups, "\n"))
}

// TestWireParameters pins the outcome of queries that minictl's own client does not send.
func TestWireParameters(t *testing.T) {
	var got strings.Builder
	for _, request := range []string{
		"GET /cluster/token?rotate=1&role=x", "POST /cluster/token?role=x", "POST /cluster/token?role=worker&rotate=yes",
		"POST /cluster/leave?force=No", "POST /cluster/leave?force=x&force=0",
		"GET /copies?at=x", "GET /copies?volume=a&at=x", "DELETE /copies?volume=a&at=", "DELETE /copies?volume=a&at=0",
		"GET /cluster/logs?since=x", "GET /cluster/logs?stderr=1&since=x", "GET /cluster/logs?stdout=1&until=x",
		"GET /cluster/logs?stdout=1&slot=x", "GET /cluster/logs?stdout=1&stack=a&slot=x",
		"GET /cluster/logs?stdout=1&stack=a&slot=&tail=x&timestamps=1&details=1&service=b&service=c",
		"GET /cluster/routes/logs?stderr=1&until=1.5&timestamps=1", "GET /containers/x/logs?stdout=1&since=1&until=2&tail=3",
		"GET /cluster/routes?filters=x", `GET /cluster/rollouts?filters={"name":["a"]}`,
		"POST /volumes/x/import?labels=x", "POST /volumes/x/import?labels=", "GET /cluster/jobs?a=%00", "GET /cluster/jobs?a=%",
	} {
		got.WriteString(request + "\n" + onManager.describe(request, ""))
	}
	checkGolden(t, "parameters", got.String())
}

type listenerDialer struct{ net.Listener }

func (l listenerDialer) Dialer() func(context.Context) (net.Conn, error) {
	return func(context.Context) (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
}

func (l listenerDialer) DaemonHost() string { return "unix:///test.sock" }

// TestWireClient calls each method of minictl's client, with empty and with filled arguments. It pins the request, the
// arguments that reach the back end, and the response.
func TestWireClient(t *testing.T) {
	var got strings.Builder
	transcript := &lockedWriter{w: &got}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/_ping" { // the client asks for the protocol before its first change
			return
		}
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		response, description := onManager.serve(r)
		request := fmt.Sprintf("%s %s %s %s", r.Method, r.RequestURI, r.Header.Get("Content-Type"), body)
		io.WriteString(transcript, strings.TrimSpace(request)+"\n"+description)
		w.WriteHeader(response.Code)
		w.Write(response.Body.Bytes())
	}))
	defer srv.Close()

	for method, call := range reflect.ValueOf(clusterapi.New(listenerDialer{srv.Listener})).Methods() {
		for _, filled := range []bool{false, true} {
			args := []reflect.Value{reflect.ValueOf(t.Context())}
			for i := 1; i < call.Type().NumIn(); i++ {
				arg := reflect.New(call.Type().In(i)).Elem()
				if filled || arg.Kind() == reflect.String {
					fill(arg, strconv.Itoa(i))
				}
				args = append(args, arg)
			}
			if method.Name == "Replace" || method.Name == "Replacement" {
				args[1].SetString(map[bool]string{false: "secret", true: "config"}[filled])
			}

			results := call.Call(args)
			if err := results[len(results)-1]; !err.IsNil() {
				fmt.Fprintf(transcript, "\t%s fails: %v\n", method.Name, err)
			}
		}
	}
	srv.Close()
	checkGolden(t, "client", got.String())
}

// fill gives v a sample value. Each string is a different number, which is valid as a name, a time and a count.
func fill(v reflect.Value, number string) {
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p = number
	case *[]string:
		*p = []string{number, "b"}
	case *bool:
		*p = true
	case **int:
		*p = new(7)
	case *swarm.NodeRole:
		*p = swarm.NodeRoleWorker
	case *time.Time:
		*p = time.Unix(60, 0).UTC()
	case *map[string]string:
		*p = map[string]string{"a": number}
	case *client.Filters:
		*p = client.Filters{"name": {number: true}}
	case *io.Reader:
		*p = strings.NewReader("upload")
	default:
		if v.Kind() != reflect.Struct {
			return
		}
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i), number+strconv.Itoa(i))
			}
		}
	}
}
