package networks_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/overlay"
)

// TestCreateGlobal makes networks on five hosts at once: names, VNIs and subnets are unique and in order.
func TestCreateGlobal(t *testing.T) {
	st := memstore.New()
	const hosts, each = 5, 6
	var wg sync.WaitGroup
	for h := range hosts {
		e := hosttest.New(t, st, fmt.Sprintf("host%d", h))
		wg.Go(func() {
			for i := range each {
				req := network.CreateRequest{Name: fmt.Sprintf("n%d-%d", h, i), Driver: "overlay"}
				if _, err := e.Networks.NetworkCreate(t.Context(), req); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	e := hosttest.New(t, st, "reader")
	all, _, err := e.Catalog.Global(t.Context(), true)
	if err != nil || len(all) != hosts*each {
		t.Fatalf("%d networks, %v", len(all), err)
	}

	var vnis []uint32
	var subnets []netip.Prefix
	for _, n := range all {
		vnis = append(vnis, n.VNI)
		subnets = append(subnets, n.Subnets[0].Prefix)
	}

	slices.Sort(vnis)
	slices.SortFunc(subnets, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	next := netip.MustParseAddr("10.0.0.0").As4()
	for i := range all {
		if vnis[i] != networks.FirstVNI+uint32(i) {
			t.Errorf("VNI %d, want %d", vnis[i], networks.FirstVNI+i)
		}
		if next[2] == 2 {
			next[2]++ // this host routes 10.0.2.0/24
		}
		if want := netip.PrefixFrom(netip.AddrFrom4(next), 24); subnets[i] != want {
			t.Errorf("subnet %s, want %s", subnets[i], want)
		}
		next[2]++
	}

	if _, err := e.Networks.NetworkCreate(t.Context(), network.CreateRequest{Name: "n0-0", Driver: "overlay"}); !errdefs.IsConflict(err) {
		t.Errorf("a name twice: %v", err)
	}

	overlap := network.CreateRequest{Name: "o", Driver: "overlay", IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.0.0.128/25")}}}}
	if _, err := e.Networks.NetworkCreate(t.Context(), overlap); !errdefs.IsPermissionDenied(err) {
		t.Errorf("an overlapping subnet: %v", err)
	}
}

// TestAskedVNI checks that a requested VXLAN identifier is granted once, and is skipped by automatic allocation.
func TestAskedVNI(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host")
	create := func(name, asked string) error {
		req := network.CreateRequest{Name: name, Driver: "overlay"}
		if asked != "" {
			req.Options = map[string]string{overlay.OptionVNI: asked}
		}
		_, err := h.Networks.NetworkCreate(t.Context(), req)
		return err
	}

	for _, c := range []struct {
		name, asked string
		want        uint32
	}{{"asked", "256", 256}, {"next", "", 257}, {"far", "16777215", networks.LastVNI}, {"low", "7", 7}, {"last", "", 258}} {
		if err := create(c.name, c.asked); err != nil {
			t.Fatal(err)
		}
		n, err := h.Catalog.Find(t.Context(), c.name)
		if err != nil || n.VNI != c.want {
			t.Errorf("%s has VNI %d (%v), want %d", c.name, n.VNI, err, c.want)
		}
	}

	if err := create("twice", "7"); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "network low has the VXLAN identifier 7") {
		t.Errorf("an identifier twice: %v", err)
	}
	if err := create("list", "8,9"); !errdefs.IsNotImplemented(err) {
		t.Errorf("two identifiers: %v", err)
	}
}

// When several hosts remove the same network, exactly one succeeds.
func TestRemovedOnce(t *testing.T) {
	st := memstore.New()
	h1, h2 := hosttest.New(t, st, "h1"), hosttest.New(t, st, "h2")
	n := &catalog.Network{ID: state.NewID(), Name: "ov", Driver: "overlay", Scope: catalog.ScopeGlobal}
	if err := h1.Networks.Global.Create(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	if err := h1.Networks.Global.Remove(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	if err := h2.Networks.Global.Remove(t.Context(), n); !errdefs.IsNotFound(err) {
		t.Errorf("the second: %v", err)
	}
}

// TestPruneGoesOn checks that prune continues after a network that is already removed, and after a failed removal.
func TestPruneGoesOn(t *testing.T) {
	st := memstore.New()
	l := &hosttest.LocalStore{Store: st}
	h1, h2 := hosttest.New(t, st, "h1"), hosttest.New(t, l, "h2")
	ids := map[string]string{}
	for _, name := range []string{"a", "b", "c", "d"} {
		n := &catalog.Network{ID: state.NewID(), Name: name, Driver: "overlay", Scope: catalog.ScopeGlobal, Created: time.Now()}
		if err := h1.Networks.Global.Create(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		ids[name] = n.ID
	}

	var err error
	if l.Stale, _, err = st.Range(t.Context(), "", true); err != nil {
		t.Fatal(err)
	}

	l.Refuse = catalog.KeyNetwork + ids["c"]
	if err := h1.Networks.NetworkRemove(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}

	r, err := h2.Networks.NetworkPrune(t.Context(), api.Filters{})
	slices.Sort(r.NetworksDeleted)
	if !slices.Equal(r.NetworksDeleted, []string{"b", "d"}) {
		t.Errorf("removed %v", r.NetworksDeleted)
	}
	if !errdefs.IsResourceExhausted(err) || !strings.Contains(err.Error(), "remove network c") || !strings.HasPrefix(err.Error(), "removed ") {
		t.Errorf("what remains: %v", err)
	}
}

// Prune needs no leader to skip a network that a local container uses.
func TestPruneLeavesWhatIsUsedHere(t *testing.T) {
	l := &hosttest.LocalStore{Store: memstore.New()}
	h := hosttest.New(t, l, "a")
	n := &catalog.Network{ID: state.NewID(), Name: "used", Driver: "overlay", Scope: catalog.ScopeGlobal, Created: time.Now()}
	if err := h.Networks.Global.Create(t.Context(), n); err != nil {
		t.Fatal(err)
	}

	l.Refuse = catalog.KeyNetwork + n.ID
	ctr := h.AddContainer(t, "web")
	ctr.Edit(func(s *state.Status) {
		s.Endpoints = []state.Endpoint{{ID: state.NewID(), NetworkID: n.ID, Driver: netdriver.TypeOverlay, Global: true, Key: "k"}}
	})
	if r, err := h.Networks.NetworkPrune(t.Context(), api.Filters{}); err != nil || len(r.NetworksDeleted) > 0 {
		t.Errorf("removed %v, %v", r.NetworksDeleted, err)
	}

	ctr.Edit(func(s *state.Status) {
		s.Endpoints = nil
	})
	if _, err := h.Networks.NetworkPrune(t.Context(), api.Filters{}); !errdefs.IsResourceExhausted(err) {
		t.Errorf("when nobody uses it: %v", err)
	}
}

// Hosts behind different NAT routers may have the same address.
func TestPeersWithOneAddress(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	if _, err := h.Networks.NetworkCreate(t.Context(), network.CreateRequest{Name: "ov", Driver: "overlay"}); err != nil {
		t.Fatal(err)
	}

	for _, id := range []cluster.NodeID{"c", "b"} {
		record := cluster.Record{ID: string(id), Container: string(id), MAC: "02:42:0a:00:00:02"}
		h.Cluster.Remote = append(h.Cluster.Remote, cluster.Owned{Record: record, Owner: id, VTEP: netip.MustParseAddr("192.168.1.2"), Alive: true})
	}

	got, err := h.Networks.Reader.NetworkInspect(t.Context(), "ov", "", false)
	if want := "[{b 192.168.1.2} {c 192.168.1.2}]"; err != nil || fmt.Sprint(got.Peers) != want {
		t.Errorf("the peers are %v (%v), want %s", got.Peers, err, want)
	}
}

func TestEncryptedOptionDuringTheSwitch(t *testing.T) {
	e := hosttest.New(t, memstore.New(), "host1")
	e.Cluster.Node.Tunnel.Key = []byte{1}

	_, err := e.Networks.NetworkCreate(t.Context(), network.CreateRequest{Name: "n", Driver: "overlay", Options: map[string]string{"encrypted": ""}})
	if err == nil || !strings.Contains(err.Error(), "is under way") {
		t.Error(err)
	}
}
