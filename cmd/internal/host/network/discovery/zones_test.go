package discovery

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/container"
)

// overlays is a cluster's services and containers. A network's ID is also its name and its key.
type overlays struct {
	Networks
	services []*object.Service
	records  []cluster.Owned
}

func (*overlays) RecordKeyOf(ep state.Endpoint) string { return ep.NetworkID }
func (*overlays) CaughtUp(context.Context) error       { return nil }

func (o *overlays) Records(key string) []cluster.Owned {
	return slices.DeleteFunc(slices.Clone(o.records), func(r cluster.Owned) bool { return r.Network != key })
}

// addService adds a service without a virtual IP, and with a ready replica for each address.
func (o *overlays) addService(stack, name, networkID, alias string, addrs ...string) {
	s := &object.Service{ID: name}
	s.Spec.Name, s.Spec.Labels = name, map[string]string{api.LabelStack: stack}
	s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: networkID, Aliases: []string{alias}}}
	s.NameClaims = naming.Claims(s, o.services, nil)
	o.services = append(o.services, s)

	for _, addr := range addrs {
		o.addContainer(networkID, name+".1.task", addr).Service = &cluster.Service{ID: s.ID, Names: []string{name, alias}}
	}
}

func (o *overlays) addContainer(networkID, name, addr string) *cluster.Owned {
	r := cluster.Record{Network: networkID, Name: name, Names: []string{name}}
	if a := netip.MustParseAddr(addr); a.Is4() {
		r.Address, r.PrefixLen = a, 24
	} else {
		r.Address6, r.PrefixLen6 = a, 64
	}
	o.records = append(o.records, cluster.Owned{Record: r, Alive: true})
	return &o.records[len(o.records)-1]
}

func (o *overlays) names(t *testing.T) *Names {
	st := memstore.New()
	t.Cleanup(func() { st.Close() })
	for _, s := range o.services {
		op, err := object.Put(object.KeyService+s.ID, s)
		if err == nil {
			_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	var d directory.Directory
	d.Load(t.Context(), slog.New(slog.DiscardHandler), st)
	return New(Config{Directory: &d, Networks: o, Records: o})
}

// resolve returns the addresses of both families that a container of a stack gets for a name. It links cache to redis.
func resolve(t *testing.T, nm *Names, stack string, networks []string, name string) string {
	spec := &container.Spec{Config: &mobycontainer.Config{Labels: map[string]string{api.LabelStack: stack}}, NetworkOrder: networks}
	spec.Networks = map[string]*network.EndpointSettings{}
	var endpoints []state.Endpoint
	for _, id := range networks {
		endpoints = append(endpoints, state.Endpoint{Key: id, NetworkID: id, NetworkName: id, Global: true})
		spec.Networks[id] = &network.EndpointSettings{Links: []string{"redis:cache"}}
	}

	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := dnsd.NewServer(slog.New(slog.DiscardHandler))
	server.Add("asker", udp, tcp, func() dnsd.View {
		return dnsd.View{Internal: true, ZonesFor: func(name string) []*dnsd.Zone { return nm.zonesFor(spec, endpoints, name) }}
	})
	defer server.Remove("asker")

	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", udp.LocalAddr().String())
	}}
	addrs, _ := resolver.LookupHost(t.Context(), name+".") // an unknown name has none
	slices.Sort(addrs)
	return strings.Join(addrs, " ")
}

func TestNameOfSeveralStacks(t *testing.T) {
	var o overlays
	o.addService("shared", "shared_redis", "data", "redis", "10.0.0.1", "10.0.0.2")
	o.addService("acme", "acme_redis", "data", "redis", "10.0.0.3", "fd00::3")
	o.addService("shop", "shop_redis", "own", "redis", "10.0.1.1")

	o.addService("shared", "shared_db", "data", "db") // it is down
	o.addService("acme", "acme_db", "data", "db", "10.0.0.4")
	o.addService("shop", "shop_db", "own", "db", "10.0.1.2")

	o.addService("", "blue", "data", "api", "10.0.0.5")
	o.addService("", "green", "data", "api", "10.0.0.6")
	o.addContainer("data", "api", "10.0.0.7")
	o.addService("shop", "shop_api", "own", "api", "10.0.1.3")

	o.addService("shared", "shared_web", "data", "web", "10.0.0.8")
	o.addService("", "canary", "data", "web", "10.0.0.9")
	o.addContainer("data", "removed.1.task", "10.0.0.10").Service = &cluster.Service{ID: "removed", Names: []string{"removed", "web"}}

	o.addService("pr-12", "pr-12_search", "data", "search", "10.0.0.11")
	o.services[len(o.services)-1].Spec.Labels[api.LabelTemporary] = "true"
	o.addService("shared", "shared_search", "data", "search", "10.0.0.12")
	o.addContainer("data", "search", "10.0.0.13")
	o.addService("shop", "shop_worker", "own", "worker")
	o.addContainer("own", "worker", "10.0.1.4")
	nm := o.names(t)

	for _, c := range []struct{ stack, name, want string }{
		{"blog", "search", "10.0.0.12 10.0.0.13"},
		{"pr-12", "search", "10.0.0.11"},
		{"shop", "worker", "10.0.1.4"},
		{"blog", "redis", "10.0.0.1 10.0.0.2"},
		{"", "REDIS", "10.0.0.1 10.0.0.2"},
		{"blog", "tasks.redis", "10.0.0.1 10.0.0.2"},
		{"blog", "cache", "10.0.0.1 10.0.0.2"},
		{"blog", "acme_redis", "10.0.0.3 fd00::3"},
		{"acme", "redis", "10.0.0.3 fd00::3"},
		{"acme", "shared_redis", "10.0.0.1 10.0.0.2"},
		{"shop", "redis", "10.0.1.1"},
		{"shop", "cache", "10.0.1.1"},
		{"shop", "redis.data", "10.0.0.1 10.0.0.2"},
		{"blog", "db", ""},
		{"blog", "tasks.db", ""},
		{"shared", "db", ""},
		{"blog", "api", "10.0.0.5 10.0.0.6 10.0.0.7"},
		{"shop", "api", "10.0.1.3"},
		{"blog", "web", "10.0.0.8 10.0.0.9"},
		{"shared", "web", "10.0.0.8"},
	} {
		if got := resolve(t, nm, c.stack, []string{"data", "own"}, c.name); got != c.want {
			t.Errorf("%s gives a container of %q the addresses %q, want %q", c.name, c.stack, got, c.want)
		}
	}
}
