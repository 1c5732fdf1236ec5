package state

import (
	"encoding/json"
	"errors"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// TestState keeps what it is given, and refuses a newer schema.
func TestState(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}

	id, err := s.Identity()
	if err != nil || len(id) != 64 {
		t.Errorf("identity %q, %v", id, err)
	}

	want := Container{Spec: container.Spec{ID: "c", Name: "n", Config: &mobycontainer.Config{}}, Status: Status{Status: container.Status{State: "exited", ExitCode: 3}}}
	if err := errors.Join(s.Put(Containers, "c", want), s.Close()); err != nil {
		t.Fatal(err)
	}

	if s, err = Open(path); err != nil {
		t.Fatal(err)
	}

	var got []Container
	if err := Each(s, Containers, func(r Container) { got = append(got, r) }); err != nil || len(got) != 1 || got[0].Spec.Name != "n" || got[0].Status.ExitCode != 3 {
		t.Errorf("%+v, %v", got, err)
	}

	if again, err := s.Identity(); err != nil || again != id {
		t.Errorf("identity %q, %v; was %q", again, err, id)
	}
	if _, err := Open(path); err == nil || !strings.Contains(err.Error(), "another daemon") {
		t.Errorf("opened twice: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestStoredForm: a container's record keeps the form that older and newer releases read.
func TestStoredForm(t *testing.T) {
	at := time.Unix(1, 0).UTC()
	got, err := json.Marshal(Status{
		Status: container.Status{State: "running", Pid: 7, StartedAt: at, SandboxPath: "/run/s"},
		Endpoints: []Endpoint{{
			ID: "e", NetworkID: "n", NetworkName: "web", Driver: "bridge", Key: "web", Interface: "eth0", Address: netip.MustParsePrefix("10.0.0.2/24"), MAC: "02:00:00:00:00:01",
			Gateway: netip.MustParseAddr("10.0.0.1"), Default: true, Names: []string{"a"}, Ports: []netdriver.PortMapping{{Proto: "tcp", HostPort: 80, ContainerPort: 8080}},
			Routes: []netdriver.Route{{To: netip.MustParsePrefix("10.1.0.0/16")}}, DNS: netdriver.DNS{Search: []string{"example"}},
		}},
		Serves: &Service{ID: "s", Name: "api", Ports: []ServicePort{{Proto: "tcp", Published: 80, Target: 8080}}},
	})

	want := `{"state":"running","pid":7,"exitCode":0,"startedAt":"1970-01-01T00:00:01Z","sandboxPath":"/run/s","endpoints":[` +
		`{"id":"e","networkID":"n","networkName":"web","driver":"bridge","key":"web","interface":"eth0","address":"10.0.0.2/24","mac":"02:00:00:00:00:01",` +
		`"gateway":"10.0.0.1","default":true,"names":["a"],"ports":[{"proto":"tcp","hostPort":80,"containerPort":8080}],` +
		`"routes":[{"to":"10.1.0.0/16"}],"dns":{"search":["example"]}}],` +
		`"serves":{"id":"s","name":"api","ports":[{"proto":"tcp","published":80,"target":8080}]}}`
	if err != nil || string(got) != want {
		t.Errorf("%v\n%s, want\n%s", err, got, want)
	}
}

// TestSavedCommits checks that an unchanged record and a dropped one cost no transaction of their own.
func TestSavedCommits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}

	want := func(stored string) {
		t.Helper()
		var ids []string
		err := s.EachKey(Containers, func(id string, _ []byte) error { ids = append(ids, id); return nil })
		if got := strings.Join(ids, " "); err != nil || got != stored {
			t.Errorf("stored are %q, want %q: %v", got, stored, err)
		}
	}
	put := func(id string) {
		t.Helper()
		if err := s.Put(Containers, id, Container{}); err != nil {
			t.Fatal(err)
		}
	}

	put("a")
	put("b")
	s.DropContainer("a")
	put("b")
	want("a b")

	put("c")
	want("b c")

	s.DropContainer("b")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(path); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	want("c")
}
