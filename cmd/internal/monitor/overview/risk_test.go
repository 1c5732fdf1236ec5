package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// serviceOn returns a service with a serving replica on each host. Its stack is the name's first part.
func serviceOn(name string, hosts ...string) servicestatus.Service {
	s := servicestatus.Service{Service: &object.Service{ID: name}}
	stack, _, _ := strings.Cut(name, "_")
	s.Spec.Name = name
	s.Spec.Labels = map[string]string{api.LabelStack: stack}
	for i, host := range hosts {
		s.Replicas = append(s.Replicas, servicestatus.Replica{Name: fmt.Sprint(name, ".", i+1), Host: host, State: servicestatus.Serving})
		s.Serving++
		s.Wanted++
	}
	return s
}

func TestRisks(t *testing.T) {
	pinned := serviceOn("db", "c")
	pinned.Pinned = true
	three := hosts("a", "b", "c")
	oneRelay := hosts("a", "b", "c")
	oneRelay.Nodes[0].DialOut = true
	oneRelay.Nodes[1].DialOut = true
	external := hosts("a", "c")
	external.Store = "etcd://x"

	for name, tt := range map[string]struct {
		status  api.ClusterStatus
		service servicestatus.Service
		bound   string
		want    string
	}{
		"a volume":              {three, serviceOn("db", "c"), "db.1", "If c fails, db stops."},
		"a constraint":          {three, pinned, "", "If c fails, db stops."},
		"free to move":          {three, serviceOn("db", "c", "c"), "", "If c fails, db restarts on another host."},
		"spread":                {three, serviceOn("db", "a", "c"), "", ""},
		"spread, with a volume": {three, serviceOn("db", "a", "c"), "db.2", "If c fails, db.2 stops."},
		"no quorum left":        {hosts("a", "b!", "c"), serviceOn("db", "c"), "", "If c fails, db stops."},
		"no relay left":         {oneRelay, serviceOn("db", "c"), "", "If c fails, db stops."},
		"a witness":             {hosts("a", "w", "c"), serviceOn("db", "c"), "", "If c fails, db restarts on another host."},
		"an external store":     {external, serviceOn("db", "c"), "", "If c fails, db restarts on another host."},
		"one host":              {hosts("c"), serviceOn("db", "c"), "db.1", ""},
	} {
		c := cluster{status: tt.status, services: []servicestatus.Service{tt.service}, bindings: []api.Binding{{Replica: tt.bound, NodeID: "c"}}}
		if got := strings.Join(api.DescribeRisks(c.overview().HostRisks(t.Context()), false), "\n"); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func TestRisksOfManyHostsStayShort(t *testing.T) {
	risks := slices.Repeat([]api.HostRisk{{Host: "h", Stops: strings.Fields("a b c d e f"), Moves: []string{"x", "y"}}}, 50)

	short := api.DescribeRisks(risks, false)
	if len(short) != 6 || short[0] != "If h fails, a, b, c and 3 more stop; x and y restart on another host." || !strings.Contains(short[5], "45 more") {
		t.Errorf("%q", short)
	}
	if full := api.DescribeRisks(risks, true); len(full) != 50 || !strings.Contains(full[49], "e and f stop") {
		t.Errorf("%q", full)
	}
}
