package cli_test

import (
	"encoding/base64"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// Docker's commands for services read the same settings as ours.
func TestServicesSettings(t *testing.T) {
	d, dir := clitest.Start(t), t.TempDir()
	listenServices(d)
	config := `{"servicesFormat": "{{.Name}} here", "auths": {"reg:5000": {"auth": "am9lOnNlY3JldA=="}}}`
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}

	if r := clitest.RunConfig(t, d, dir, "service", "ls"); r.Out != "web here\n" || r.Err != "" || r.Code != 0 {
		t.Errorf("service ls: %+v", r)
	}
	if r := clitest.RunConfig(t, d, dir, "service", "create", "-d", "--no-resolve-image", "--with-registry-auth", "reg:5000/shop:1"); r.Out != "s1\n" {
		t.Errorf("service create: %+v", r)
	}
	auth, err := base64.URLEncoding.DecodeString(d.Find(t, "POST", "/services/create").Header.Get("X-Registry-Auth"))
	if err != nil || !strings.Contains(string(auth), `"username":"joe"`) {
		t.Errorf("credentials: %s, %v", auth, err)
	}
	if r := clitest.RunConfig(t, d, dir, "__complete", "service", "rm", ""); !strings.HasPrefix(r.Out, "web\n") {
		t.Errorf("completion: %+v", r)
	}
}

// They fail with docker's texts and codes, behind the program's name.
func TestServicesMistakes(t *testing.T) {
	d := clitest.Start(t)
	listenServices(d)
	d.Handle("DELETE /services/none", clitest.Fail(404, "service none not found"))
	for args, want := range map[string]struct {
		err  string
		code int
	}{
		"service rm":                 {"minictl: 'minictl service rm' requires at least 1 argument\n", 1},
		"service rm none":            {"minictl: Error response from daemon: service none not found\n", 1},
		"service create --replcas 2": {"minictl: service create: unknown flag: --replcas: did you mean '--replicas'?", 125},
		"service creat":              {`minictl: unknown command "service creat": did you mean 'minictl service create'?`, 1},
		"stack deploy -c none.yml x": {"minictl: open none.yml: no such file or directory\n", 1},
	} {
		if r := clitest.Run(t, d, strings.Fields(args)...); r.Code != want.code || !strings.HasPrefix(r.Err, want.err) {
			t.Errorf("%s: %+v, want %+v", args, r, want)
		}
	}

	if r := clitest.Run(t, &clitest.Daemon{Host: "nonsense"}, "service", "ls"); r.Code != 1 || !strings.Contains(r.Err, "want unix:///PATH") {
		t.Errorf("bad host: %+v", r)
	}
}

// An update that fails shows which replica did, and what it last wrote.
func TestServiceUpdateFails(t *testing.T) {
	d := clitest.Start(t)
	const service = `{"ID":"s1","Version":{"Index":7},"Spec":{"Name":"web","Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}`
	var updated atomic.Bool
	d.Handle("GET /services/web", func(w http.ResponseWriter, r *http.Request) {
		state := "}"
		if updated.Load() {
			state = `,"UpdateStatus":{"State":"paused","Message":"update paused"}}`
		}
		clitest.JSON(200, service+state)(w, r)
	})

	d.Handle("POST /services/s1/update", func(w http.ResponseWriter, r *http.Request) {
		updated.Store(true)
		clitest.JSON(200, `{}`)(w, r)
	})

	d.Handle("GET /tasks", func(w http.ResponseWriter, r *http.Request) {
		tasks := `[{"ID":"t1","ServiceID":"s1","NodeID":"n1","Status":{"State":"failed","Err":"long ago"}}`
		if updated.Load() {
			tasks += `,{"ID":"t2","ServiceID":"s1","NodeID":"n1","Status":{"State":"failed","Err":"task: non-zero exit (3)"}}`
		}
		clitest.JSON(200, tasks+"]")(w, r)
	})

	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service":{"ID":"s1"}}]`))
	d.Handle("GET /nodes/n1", clitest.JSON(200, `{"ID":"n1","Description":{"Hostname":"host1"}}`))
	d.Handle("GET /tasks/t2/logs", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "\x02\x00\x00\x00\x00\x00\x00\x08no file\n")
	})

	r := clitest.Run(t, d, "service", "update", "--no-resolve-image", "--image", "shop:2", "web")
	want := "A replica of web failed on host1: task: non-zero exit (3)\nno file\nminictl: service update paused: update paused\n"
	if r.Code != 1 || r.Err != want {
		t.Errorf("got %+v, want %q", r, want)
	}
	if tail := d.Find(t, "GET", "/tasks/t2/logs").Query.Get("tail"); tail != "20" {
		t.Errorf("tail %q", tail)
	}
}

func TestServiceUpdateWaitsForAnOperation(t *testing.T) {
	d := clitest.Start(t)
	var polls atomic.Int32
	d.Handle("GET /cluster/stacks/shop", func(w http.ResponseWriter, r *http.Request) {
		stack := `{}`
		if polls.Add(1) == 1 {
			stack = `{"Operation":"scale"}`
		}
		clitest.JSON(200, stack)(w, r)
	})
	d.Handle("GET /services/web", func(w http.ResponseWriter, r *http.Request) {
		version := "1"
		if polls.Load() > 1 {
			version = "2"
		}
		clitest.JSON(200, `{"ID":"s1","Version":{"Index":`+version+`},`+
			`"Spec":{"Labels":{"com.docker.stack.namespace":"shop"},"TaskTemplate":{"ContainerSpec":{"Image":"shop:1"}}}}`)(w, r)
	})
	d.Handle("POST /services/s1/update", clitest.JSON(200, `{}`))

	r := clitest.Run(t, d, "service", "update", "-d", "--env-add=A=1", "web")
	version := d.Find(t, "POST", "/services/s1/update").Query.Get("version")
	if version != "2" || !strings.Contains(r.Err, "Waiting for the scale of shop to end") {
		t.Errorf("the update is based on version %s: %+v", version, r)
	}
}

// A command that waits says once for each reason why replicas fail or have no host, and does not wait for its own end.
func TestServiceCreateSaysWhy(t *testing.T) {
	d := clitest.Start(t)
	var reported atomic.Bool
	d.Handle("POST /services/create", clitest.JSON(201, `{"ID":"s1"}`))
	d.Handle("GET /services/s1", func(w http.ResponseWriter, r *http.Request) {
		if reported.Load() {
			clitest.Fail(404, "removed")(w, r)
			return
		}
		clitest.JSON(200, `{"ID":"s1","Spec":{"Mode":{"Replicated":{"Replicas":2}}}}`)(w, r)
	})

	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service":{"ID":"s1"}}]`))
	d.Handle("GET /nodes/n1", clitest.JSON(200, `{"ID":"n1","Description":{"Hostname":"host1"}}`))
	d.Handle("GET /tasks", clitest.JSON(200, `[
		{"ID":"t1","ServiceID":"s1","NodeID":"n1","Status":{"State":"failed","Err":"out of memory"}},
		{"ID":"t2","ServiceID":"s1","NodeID":"n1","Status":{"State":"failed","Err":"out of memory"}},
		{"ID":"t3","ServiceID":"s1","Status":{"State":"pending","Err":"no suitable node"}}]`))
	d.Handle("GET /tasks/{id}/logs", func(http.ResponseWriter, *http.Request) { reported.Store(true) })

	r := clitest.Run(t, d, "service", "create", "--no-resolve-image", "--name", "web", "shop:1")
	want := "A replica of web failed on host1: out of memory\nA replica of web waits: no suitable node\nminictl: "
	if !strings.HasPrefix(r.Err, want) {
		t.Errorf("got %q, want %q", r.Err, want)
	}
}
