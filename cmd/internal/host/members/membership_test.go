package members_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// lone is in no cluster until it comes into one.
type lone struct {
	*hosttest.Cluster
	in bool
}

func (c *lone) Clustered() bool { return c.in }

func (c *lone) Init(ctx context.Context, o cluster.InitOptions) error {
	c.in = true
	err := o.Prepare(ctx)
	c.in = err == nil
	return err
}

func (c *lone) Join(context.Context, cluster.JoinOptions) error { c.in = true; return nil }

func (c *lone) Leave(context.Context, bool) error { c.in = false; return nil }

// noTunnel is a kernel without VXLAN.
type noTunnel struct{ hosttest.Overlay }

func (noTunnel) SetDataPath(_ context.Context, d netdriver.DataPath) error {
	if d.Addr.IsValid() {
		return errdefs.ErrNotImplemented
	}
	return nil
}

// outside moves the test to a network namespace with an address that others could reach it by.
func outside(t *testing.T) netip.Addr {
	t.Helper()
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link add eth0 type veth peer name peer0")
	netdrivertest.MustRun(t, "", "ip addr add 192.0.2.1/24 dev eth0")
	return netip.MustParseAddr("192.0.2.1")
}

// A host without a data path is not left in a cluster, where a second try would be refused.
func TestClusterWithoutADataPath(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	c := &lone{Cluster: h.Cluster}
	at := outside(t)
	c.Node.DataPath = at
	h.Reconfigure(t, func(cfg *host.Config) { cfg.View, cfg.Membership, cfg.Overlay = c, c, noTunnel{} })
	if _, err := h.Members.ClusterInit(t.Context(), api.ClusterInitRequest{AdvertiseAddr: at.String()}); !errdefs.IsNotImplemented(err) || c.in {
		t.Errorf("init: %v, in the cluster: %v", err, c.in)
	}
	if _, err := h.Members.ClusterJoin(t.Context(), api.ClusterJoinRequest{Token: "t", Remote: at.String(), AdvertiseAddr: at.String()}); !errdefs.IsNotImplemented(err) || c.in {
		t.Errorf("join: %v, in the cluster: %v", err, c.in)
	}
}

// An address that only this host reaches is refused before anything is done.
func TestClusterOnLoopback(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	c := &lone{Cluster: h.Cluster}
	c.Node.DataPath = netip.MustParseAddr("127.0.0.1")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.View, cfg.Membership, cfg.Overlay = c, c, noTunnel{} })

	for _, addr := range []string{"lo", "127.0.0.1", "127.0.0.1:7000"} {
		_, err := h.Members.ClusterJoin(t.Context(), api.ClusterJoinRequest{Token: "t", Remote: "192.0.2.1", AdvertiseAddr: addr})
		if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "127.0.0.1 is a loopback address") || !strings.Contains(err.Error(), "--advertise-addr") {
			t.Errorf("join at %s: %v", addr, err)
		}
	}

	_, err := h.Members.ClusterJoin(t.Context(), api.ClusterJoinRequest{Token: "t", Remote: "192.0.2.1", AdvertiseAddr: outside(t).String(), DataPathAddr: "lo"})
	if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "give --data-path-addr") {
		t.Errorf("data path: %v", err)
	}

	if _, err := (advertise.Flags{Advertise: "lo"}).Options(); err != nil { // as docker swarm init --advertise-addr 127.0.0.1
		t.Errorf("the first of a cluster: %v", err)
	}
}

// Nodes that were removed long ago are listed while the log is replayed, and are no part of the cluster.
func TestJoinedCountsWhoIsThere(t *testing.T) {
	st := memstore.New()
	h := hosttest.New(t, st, "a")
	h.Cluster.Hosts = make([]cluster.Member, 5)
	for _, key := range []string{"node/a", "node/b", "node/c", "node-spec/b", "node-name/a"} {
		if _, err := st.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte("{}")}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := h.Members.Joined(t.Context()).Nodes; got != 3 {
		t.Errorf("%d nodes", got)
	}
}

// firm does not let a host go, so that a test sees only what comes before.
type firm struct {
	*hosttest.Cluster
	asked int
}

// errFirm is its answer.
type errFirm struct{}

func (errFirm) Error() string { return "stay" }

func (c *firm) Leave(context.Context, bool) error { c.asked++; return errFirm{} }

// The last host of a cluster takes the cluster's networks with it: docker's last manager is refused, too.
func TestLastOneLeaves(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	c := &firm{Cluster: h.Cluster}
	c.Hosts = []cluster.Member{{Node: c.Node}}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Membership = c })
	if err := h.Members.ClusterLeave(t.Context(), false); !errors.Is(err, errFirm{}) {
		t.Errorf("without networks: %v", err)
	}

	for _, name := range []string{"ov2", "ov1"} {
		n := &catalog.Network{
			ID: state.NewID(), Name: name, Driver: "overlay", Scope: catalog.ScopeGlobal, Created: time.Now(),
		}
		if err := h.Networks.Global.Create(t.Context(), n); err != nil {
			t.Fatal(err)
		}
	}

	c.asked = 0
	err := h.Members.ClusterLeave(t.Context(), false)
	if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl network rm ov1 ov2") || !strings.Contains(err.Error(), "--force") || c.asked != 0 {
		t.Errorf("with networks: %v, asked %d times", err, c.asked)
	}

	if err := h.Members.ClusterLeave(t.Context(), true); !errors.Is(err, errFirm{}) {
		t.Errorf("with force: %v", err)
	}

	c.Hosts = append(c.Hosts, cluster.Member{Node: cluster.Node{ID: "b"}})
	if err := h.Members.ClusterLeave(t.Context(), false); !errors.Is(err, errFirm{}) {
		t.Errorf("with another host: %v", err)
	}
}

// Containers that take all of their time to end take it together, and one that cannot be ended keeps none of the others.
func TestLeaveStopsAtOnce(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	c := &firm{Cluster: h.Cluster}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Membership = c })
	var containers []*inventory.Container
	var gone []chan struct{}
	hour := 3600
	for i := range 3 {
		ctr := h.AddContainer(t, fmt.Sprint("web", i))
		ctr.Edit(func(s *state.Status) {
			s.State = mobycontainer.StateRunning
			s.Endpoints = []state.Endpoint{{ID: state.NewID(), NetworkID: "n", Driver: netdriver.TypeOverlay, Global: true, Key: "k"}}
		})
		gone = append(gone, ctr.SetTask(nil))
		ctr.Spec().Config.StopTimeout = &hour
		containers = append(containers, ctr)
	}

	containers[0].Spec().Config.StopSignal = "NOPE"
	left := make(chan error)
	go func() { left <- h.Members.ClusterLeave(t.Context(), true) }()
	hosttest.Eventually(t, "both are asked to end", func() bool {
		return containers[1].Status().ManuallyStopped && containers[2].Status().ManuallyStopped
	})

	close(gone[1])
	close(gone[2])
	if err := <-left; !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), "NOPE") || c.asked != 0 {
		t.Errorf("%v, asked %d times", err, c.asked)
	}
}

// mute has no leader to ask for a token.
type mute struct{ *hosttest.Cluster }

func (mute) Token(context.Context, cluster.Role, bool) (string, time.Time, error) {
	return "", time.Time{}, fmt.Errorf("read token/: no leader: no majority of the managers 15ew2geu: %w", errdefs.ErrUnavailable)
}

// Without a leader, the error for a token names the missing voter, and not by its ID.
func TestTokenWithoutALeader(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	c := h.Cluster
	c.NoLeader = true
	c.Hosts = []cluster.Member{{Node: cluster.Node{ID: "15ew2geu", Name: "h2", Addr: netip.MustParseAddrPort("192.0.2.2:7946")}, Voter: true}}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Trust = mute{c} })
	_, err := h.Members.ClusterToken(t.Context(), "manager", false)
	if !errdefs.IsUnavailable(err) || !strings.HasPrefix(err.Error(), "get join token: h2 (192.0.2.2), which votes") || strings.Contains(err.Error(), "15ew") {
		t.Error(err)
	}
}
