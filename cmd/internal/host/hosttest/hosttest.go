// Package hosttest assembles hosts for unit tests: the real packages on a fake cluster and fake drivers, without containerd.
package hosttest

import (
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// Host is a host with its fakes.
type Host struct {
	*host.Host
	Cluster    *Cluster
	LocalStore *LocalStore // set by NewCluster
	Mesh       *Mesh
	Balancer   *Balancer
	State      *state.DB
	Live       config.Live

	cfg host.Config
}

// New returns a host of the cluster that st is the store of. The host has a route to 10.0.2.0/24.
func New(t *testing.T, st store.Store, name string) *Host {
	t.Helper()
	dir := t.TempDir()
	db, err := state.Open(filepath.Join(dir, "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })

	log := slog.New(slog.DiscardHandler)
	rules := firewall.New(log)
	rules.Hold() // nothing reaches the kernel

	h := &Host{
		Cluster:  &Cluster{Node: cluster.Node{ID: cluster.NodeID(name), Name: name}, store: st},
		Mesh:     &Mesh{},
		Balancer: &Balancer{rules: map[string]balance.Spec{}},
		State:    db,
	}
	h.Reconfigure(t, func(cfg *host.Config) {
		*cfg = host.Config{
			Log:        log,
			Root:       dir,
			NodeName:   name,
			Networks:   networks.Defaults{GatewayBridge: "mini_gwbridge"},
			Live:       func() config.Live { return h.Live },
			Events:     eventlog.New(),
			State:      db,
			Volumes:    volumes.New(volumes.Config{Log: log, Events: eventlog.New(), State: db, Dir: filepath.Join(dir, "volumes")}),
			View:       h.Cluster,
			LocalStore: h.Cluster,
			Records:    h.Cluster,
			Announcer:  h.Cluster,
			Partitions: h.Cluster,
			Encryption: Unencrypted{},
			Overlay:    Overlay{},
			Firewall:   rules,
			Mesh:       h.Mesh,
			Balancer:   h.Balancer,
			Ports:      portmap.New(),
			Routes:     func() ([]netip.Prefix, error) { return []netip.Prefix{netip.MustParsePrefix("10.0.2.0/24")}, nil },
		}
	})
	return h
}

// Reconfigure assembles the host again with other parts. It has no containers and no local networks afterwards.
func (h *Host) Reconfigure(t *testing.T, change func(*host.Config)) {
	t.Helper()
	change(&h.cfg)

	var err error
	if h.Host, err = host.New(h.cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Host.Close)
}

// AddContainer adds a container that is not running.
func (h *Host) AddContainer(t *testing.T, name string) *inventory.Container {
	t.Helper()
	spec := &container.Spec{ID: state.NewID(), Name: name, Config: &mobycontainer.Config{}, HostConfig: &mobycontainer.HostConfig{}}
	c, err := h.Containers.Add(spec)
	if err != nil {
		t.Fatal(err)
	}
	c.Op.Unlock()
	return c
}

// NewCluster returns the hosts host1 to hostN of one cluster, and the ID of their overlay "ov".
func NewCluster(t *testing.T, n int) (hosts []*Host, network string) {
	t.Helper()
	var all []cluster.Member
	for i := range n {
		name := fmt.Sprint("host", i+1)
		all = append(all, cluster.Member{Node: cluster.Node{ID: cluster.NodeID(name), Name: name}, State: cluster.Up})
	}

	st := memstore.New()
	for _, m := range all {
		localStore := &LocalStore{Store: st}
		h := New(t, localStore, m.Name)
		h.LocalStore, h.Cluster.Hosts = localStore, all
		hosts = append(hosts, h)
	}

	ov := &catalog.Network{
		ID: state.NewID(), Name: "ov", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal, Subnets: Subnet(t, "10.0.0.0/26"),
	}
	if err := hosts[0].Networks.Global.Create(t.Context(), ov); err != nil {
		t.Fatal(err)
	}
	return hosts, ov.ID
}

// Subnet returns a network's subnets for one prefix, with the default gateway.
func Subnet(t *testing.T, prefix string) []netdriver.Subnet {
	t.Helper()
	s, err := ipam.Validate(netdriver.Subnet{Prefix: netip.MustParsePrefix(prefix)})
	if err != nil {
		t.Fatal(err)
	}
	return []netdriver.Subnet{s}
}

// Eventually polls until ok reports true.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for !ok() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("not within a minute: %s", what)
		}
	}
}
