package summary

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
)

func TestForkNamesTheChoice(t *testing.T) {
	members := []cluster.Member{
		{Node: cluster.Node{ID: "1", Name: "h1"}, Voter: true}, {Node: cluster.Node{ID: "2", Name: "h2"}},
		{Node: cluster.Node{ID: "3", Name: "w", Role: cluster.Worker}},
	}

	for want, f := range map[string]cluster.Fork{
		"recover on h2 to keep the newer state, or on h1 to keep the older one": {By: "1", Members: []cluster.NodeID{"2", "3"}},
		"recover on h1 to go on with the older state":                           {By: "1", Members: []cluster.NodeID{"3"}},
		"recover on a manager that did not go back":                             {By: "2", Members: []cluster.NodeID{"1"}},
		"recover on h2 to keep the newer state; it lists":                       {By: "2", Members: []cluster.NodeID{"2"}, Store: true},
	} {
		f.Halted = true
		v := View{Clustered: true, Self: members[0].Node, Members: members, Status: cluster.Status{Fork: &f}}

		for _, said := range []string{strings.Join(v.Summary(), " "), v.Explain("create", errdefs.ErrUnavailable).Error()} {
			if !strings.Contains(said, want) || strings.Contains(said, "leader") {
				t.Errorf("%s\nwant %q, and no word of a leader", said, want)
			}
		}
	}
}
