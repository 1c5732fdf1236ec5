package overview

import (
	"cmp"
	"context"
	"maps"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// lacking returns the service with its first replicas in other states.
func lacking(s servicestatus.Service, states ...servicestatus.State) servicestatus.Service {
	for i, state := range states {
		s.Replicas[i].State = state
		s.Replicas[i].Reason = "a reason"
		s.Serving--
	}
	return s
}

func TestDeadHostExplainsOnlyItsConsequences(t *testing.T) {
	c := cluster{
		status: hosts("a", "b!"),
		services: []servicestatus.Service{
			lacking(serviceOn("blog_db", ""), servicestatus.Waiting),
			lacking(serviceOn("blog_web", "a"), servicestatus.Failing),
			lacking(serviceOn("shop_web", "b", "a"), servicestatus.Down),
			lacking(serviceOn("shop_mail", "a"), servicestatus.Failing),
			lacking(serviceOn("wiki_web", "b", ""), servicestatus.Down, servicestatus.Waiting),
		},
		bindings: []api.Binding{{Replica: "blog_db.1", Volume: "there", NodeID: "b"}},
		report:   map[string]Report{"a": Report{}.withDisk(1, 1<<40)},
		found:    []api.Finding{problem.DaemonStopped.New("b", api.Finding{Hosts: []string{"b", "a"}})},
	}
	c.status.Leader = ""
	o := c.overview()
	o.cfg.Copies = func(context.Context) ([]api.VolumeCopyStatus, error) {
		return []api.VolumeCopyStatus{{Volume: "there", Host: "b", Late: true}}, nil
	}

	got := map[string]string{}
	for _, f := range o.Look(t.Context()).Findings {
		got[cmp.Or(f.Service, f.Key())] = f.ExplainedBy
	}
	const dead = "host-down/b"
	want := map[string]string{
		"no-leader/": dead, "blog_db": dead, "blog_web": dead, "shop_web": dead, "copy-late/there": dead,
		dead: "", "shop_mail": "", "wiki_web": "", "disk-full/a": "",
	}
	if !maps.Equal(got, want) {
		t.Errorf("%v\nwant %v", got, want)
	}
}
