package members_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
)

type oneToken struct{ noAuthority }

func (oneToken) Token(context.Context, cluster.Role, bool) (string, time.Time, error) {
	return "T", time.Time{}, nil
}

func TestJoinCommandNamesAManagerThatCanBeDialled(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "home")
	h.Reconfigure(t, func(c *host.Config) { c.Trust = oneToken{} })
	h.Cluster.Node.DialOut = true
	h.Cluster.Hosts = []cluster.Member{
		{Node: h.Cluster.Node, State: cluster.Up},
		{Node: cluster.Node{ID: "down", Addr: netip.MustParseAddrPort("203.0.113.1:7946")}},
		{Node: cluster.Node{ID: "worker", Role: cluster.Worker, Addr: netip.MustParseAddrPort("203.0.113.2:7946")}, State: cluster.Up},
		{Node: cluster.Node{ID: "cloud", Addr: netip.MustParseAddrPort("203.0.113.3:7946")}, State: cluster.Up},
	}

	got, err := h.Members.ClusterToken(t.Context(), swarm.NodeRoleWorker, false)
	if err != nil || !strings.HasSuffix(got.JoinCommand, " T 203.0.113.3") {
		t.Errorf("%q, %v", got.JoinCommand, err)
	}

	self, err := h.Members.NodeInspect(t.Context(), string(h.Cluster.Node.ID))
	if err != nil || self.ManagerStatus == nil || self.ManagerStatus.Addr != "203.0.113.3:7946" {
		t.Errorf("docker's client would print %+v, %v", self.ManagerStatus, err)
	}
}

func TestCopyHandsOutNoToken(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host1")
	h.Reconfigure(t, func(c *host.Config) { c.Trust = oneToken{} })
	h.Cluster.Stands = machine.Copy

	_, err := h.Members.ClusterToken(t.Context(), swarm.NodeRoleWorker, false)
	if err == nil || !strings.Contains(err.Error(), "is a copy of host1") {
		t.Errorf("a copy answers %v", err)
	}
}
