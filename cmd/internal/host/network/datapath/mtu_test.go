package datapath

import (
	"net/netip"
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

func TestJumboFramesEndAtNAT(t *testing.T) {
	cloud := cluster.Member{Node: cluster.Node{DataPathBind: netip.MustParseAddr("172.31.0.11")}}
	direct := cluster.Member{}
	for name, c := range map[string]struct {
		members []cluster.Member
		want    int
	}{
		"no NAT": {[]cluster.Member{direct}, 0},
		"NAT":    {[]cluster.Member{direct, cloud}, 1500},
	} {
		if got := natMTU(c.members); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
