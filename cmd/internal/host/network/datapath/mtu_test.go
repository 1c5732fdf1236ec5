package datapath

import (
	"testing"

	"github.com/minictl/minictl/cluster"
)

func TestWorkersMTU(t *testing.T) {
	for _, c := range []struct {
		member cluster.Node
		want   int
	}{
		{cluster.Node{Role: cluster.Worker, MTU: 1420}, 1420},
		{cluster.Node{Role: cluster.Worker, MTU: 1}, 1280},
		{cluster.Node{Role: cluster.Worker}, 1500},
		{cluster.Node{Role: cluster.Manager, MTU: 1000}, 1000},
	} {
		if got := pathMTU(1500, []cluster.Member{{Node: c.member}}); got != c.want {
			t.Errorf("beside a %s with %d: %d, want %d", c.member.Role, c.member.MTU, got, c.want)
		}
	}
}
