package overview

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// TestOnAWorker checks that a host forgets the others' containers when it is demoted, and raises no alarm about them or services.
func TestOnAWorker(t *testing.T) {
	sick := newContainer("sick", "running", time.Now())
	sick.Health = "unhealthy"
	c := cluster{
		status:   hosts("a", "b", "c", "w"),
		report:   map[string]Report{"a": {Containers: []Container{sick}}, "b": {Containers: []Container{newContainer("own", "running", time.Now())}}},
		services: []servicestatus.Service{{Service: &object.Service{}, Count: servicestatus.Count{Wanted: 1}}},
	}
	c.status.Self = "b"

	o := c.overview()
	if v := o.Look(t.Context()); v.Verdict != "1 container unhealthy, 1 service lacks replicas" {
		t.Fatalf("as a manager: %s", v.Verdict)
	}

	o.cfg.Workers = func() []string { return []string{"b", "c"} }
	o.last = View{}
	v := o.Look(t.Context())
	if v.Verdict != "All is well on this worker: 3 hosts up, 1 container running here" || len(v.Services) > 0 {
		t.Errorf("%s; services: %v", v.Verdict, v.Services)
	}
	if f := v.Findings; len(f) != 1 || f[0].Severity != api.SeverityNote || !strings.HasSuffix(f[0].Cause, "on the managers: a.") {
		t.Errorf("%+v", f)
	}

	for _, h := range v.Hosts {
		if h.Silent != "" || (h.Report != nil) != (h.Name == "b") {
			t.Errorf("%+v", h)
		}
	}
}

// TestWorkersReport checks that a worker's findings name it, are few and short, and hold nothing that a terminal or a shell obeys.
func TestWorkersReport(t *testing.T) {
	bad := "x\x1b[2J\n    a# reboot; " + strings.Repeat("long ", 1000)
	var said Report
	for range 100 {
		said.Containers = append(said.Containers, Container{ID: bad, Name: bad, Image: bad, State: bad, Health: "unhealthy", Why: bad, Ports: []string{bad}})
		said.Warnings = append(said.Warnings, api.HostWarning{Text: bad, Cure: bad})
	}

	c := cluster{status: hosts("a", "b"), report: map[string]Report{"b": said}, found: []api.Finding{{Cause: "On the worker b.", Task: "task"}}}
	c.status.Self, c.status.Nodes[1].Version = "a", "1\x1b"
	o := c.overview()
	o.cfg.Workers = func() []string { return []string{"b"} }
	o.cfg.Tail = func(context.Context, string, int) string { return strings.Repeat(bad, 100) }

	_, found := o.Health(t.Context())
	if len(found) != maxFaults+2 {
		t.Errorf("%d findings", len(found))
	}
	for _, f := range found {
		text := f.Cause + strings.Join(f.Log, "")
		if !strings.Contains(f.Cause, "worker") || len(f.Cause) > 500 || len(f.Log) > untrusted.MaxLogLines || strings.ContainsAny(text, "\x1b\n") ||
			f.Cure != "" && (f.On != "b" || len(strings.Fields(f.Cure)) != 3 || strings.Contains(f.Cure, ";")) {
			t.Errorf("%+v", f)
		}
	}

	for _, x := range o.Everywhere(t.Context()) {
		if text := x.ID + x.Name + x.Image + x.State + x.Ports[0]; strings.ContainsAny(text, "\x1b\n") || len(text) > 1000 {
			t.Fatalf("%+v", x)
		}
	}
}
