package control

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// hosts is a cluster with a network that services can be on, and one that they cannot.
type hosts struct{ networks []object.Network }

func (h *hosts) ServiceNetworks(_ context.Context, look func([]object.Network) error) error {
	return look(h.networks)
}

func (h *hosts) NodeInspect(_ context.Context, ref string) (swarm.Node, error) {
	if ref != "host1" && ref != "node1" {
		return swarm.Node{}, notFound("node", ref)
	}
	return swarm.Node{ID: "node1", Description: swarm.NodeDescription{Hostname: "host1"}}, nil
}

func (h *hosts) NodeList(ctx context.Context, _ api.Filters) ([]swarm.Node, error) {
	n, err := h.NodeInspect(ctx, "host1")
	return []swarm.Node{n}, err
}

func (h *hosts) ServiceNodes(ctx context.Context) ([]object.Node, error) {
	n, err := h.NodeInspect(ctx, "node1")
	return []object.Node{object.NodeOf(n)}, err
}

func (h *hosts) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}
func (h *hosts) Explain(what string, err error) error { return fmt.Errorf("%s: %w", what, err) }
func (h *hosts) Clustered() bool                      { return true }
func (h *hosts) Synced(context.Context) error         { return nil }

// addresses gives each service the next one on each network, by a key of the store.
type addresses struct{ store store.Store }

func addressKey(networkID, serviceID string) string { return "address/" + networkID + "/" + serviceID }

func (a addresses) ServiceAddresses(ctx context.Context, networkID string, s *object.Service) (out []netip.Prefix, take store.Txn, err error) {
	held, _, err := a.store.Range(ctx, "address/", true)
	if err != nil {
		return nil, take, err
	}
	key := addressKey(networkID, s.ID)
	i := slices.IndexFunc(held, func(p store.Pair) bool { return p.Key == key })
	if i >= 0 {
		return []netip.Prefix{netip.MustParsePrefix(string(held[i].Value))}, take, nil
	}
	p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(2 + len(held))}), 24)
	return []netip.Prefix{p}, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: []byte(p.String())}}}, nil
}

// CheckFixed refuses what is not of the networks' one subnet.
func (addresses) CheckFixed(_ context.Context, _ *object.Service, _ string, a netip.Addr, _ func(string) bool) error {
	if !netip.MustParsePrefix("10.0.0.0/24").Contains(a) {
		return invalid("no subnet contains %s", a)
	}
	return nil
}

type seal struct{}

func (seal) Seal(plain []byte) ([]byte, error) {
	plain = slices.Clone(plain)
	slices.Reverse(plain)
	return plain, nil
}

func aNetwork(id, name string, global bool) object.Network {
	n := object.Network{Network: swarm.Network{ID: id}, Global: global}
	n.Spec.Name = name
	if global {
		n.Unchanged = store.Cond{Key: "network/" + id}
	}
	return n
}

func newControl(t *testing.T) *Control {
	t.Helper()
	s := memstore.New()
	return New(Config{
		Store: s, Cluster: &hosts{[]object.Network{aNetwork("net1", "shop", true), aNetwork("net2", "back", true), aNetwork("br1", "lonely", false), aNetwork("own1", "host", false)}},
		Addresses: addresses{s}, Sealer: seal{}, Images: tags{}, Log: slog.New(slog.DiscardHandler),
	})
}

func (s seal) Open(sealed []byte) ([]byte, error) { return s.Seal(sealed) }

// web is the least that a service is.
func web() swarm.ServiceSpec {
	s := swarm.ServiceSpec{TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "shop:1"}}}
	s.Name = "web"
	return s
}

// put writes what others write.
func put(t *testing.T, c *Control, key string, v any) {
	t.Helper()
	op, err := object.Put(key, v)
	if err == nil {
		_, err = c.Store.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}
}
