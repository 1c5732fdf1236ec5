package overview

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// TestProblems checks what doctor is told, at once, of a cluster that was well a moment ago.
func TestProblems(t *testing.T) {
	lacks := func(r servicestatus.Replica) []servicestatus.Service {
		s := &object.Service{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}}
		return []servicestatus.Service{{Service: s, Count: servicestatus.Count{Wanted: 1, Replicas: []servicestatus.Replica{r}}}}
	}

	for name, tt := range map[string]struct {
		c     cluster
		codes []string
	}{
		"a note":                 {cluster{status: hosts("a"), found: []api.Finding{{Severity: api.SeverityNote}}}, nil},
		"a host and the witness": {cluster{status: hosts("a", "b!", "w!")}, []string{"host-down", "witness-down"}},
		"a replica that waits":   {cluster{status: hosts("a"), services: lacks(servicestatus.Replica{State: servicestatus.Waiting, Reason: "no room"})}, []string{"replica-missing"}},
		"one whose host is down": {cluster{status: hosts("a", "b!"), services: lacks(servicestatus.Replica{State: servicestatus.Down, Host: "b"})}, []string{"host-down"}},
		"an old runc":            {cluster{status: hosts("a"), report: map[string]Report{"a": {UnsafeRunc: "1.1.5"}}}, nil},
		"a warning and a disk": {cluster{status: hosts("a"), report: map[string]Report{"a": Report{Warnings: []api.HostWarning{{Text: "WARNING: a port"}}}.withDisk(1, 1<<40)}},
			[]string{"disk-full", "host-warning"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := cluster{status: hosts("a")}
			o := c.overview()
			o.Look(t.Context())
			c = tt.c

			var codes []string
			for _, f := range o.Problems(t.Context()) {
				codes = append(codes, f.Code)
			}
			if n := o.CountProblems(t.Context()); !slices.Equal(codes, tt.codes) || n != len(codes) {
				t.Errorf("%s: %v and %d, want %v", name, codes, n, tt.codes)
			}
		})
	}
}
