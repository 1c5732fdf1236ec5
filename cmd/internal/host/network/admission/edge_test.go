package admission

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// edgeWorld adds the edge network, on which .10 is leased to w1 and .20 to w2. Of w1's tasks, "runs" and "stopping" have a route.
func edgeWorld() world {
	w, n := newWorld(), overlay("edge", 4, nil)
	n.Edge = true
	put(w, keyspace.NetworkPrefix+"edge", n)
	put(w, keyspace.AddressPrefix+"edge/10.0.0.10", lease{Node: "w1"})
	put(w, keyspace.AddressPrefix+"edge/10.0.0.20", lease{Node: "w2"})
	put(w, keyspace.SpecPrefix+"w2", cluster.NodeSpec{Labels: map[string]string{api.LabelEdge: "true"}})

	for _, id := range []string{"runs", "stopping"} {
		t := w.facts().tasks.get(id)
		t.Routed.Network = "edge"
		put(w, object.KeyTask+id, t)
	}
	return w
}

func TestEdge(t *testing.T) {
	nameless := func(r *cluster.Owned) { r.Names = nil }
	as := func(service string) edit {
		return func(r *cluster.Owned) { r.Names, r.Service = nil, &cluster.Service{ID: service} }
	}
	proxy := of(record("w2", "proxy", "10.0.0.20", nameless))
	replica := of(record("w1", "web.1.runs", "10.0.0.10", as("web-id")))

	w := edgeWorld()
	check(t, w, []validationCase{
		{"a proxy", "edge", proxy, "(proxy)", ""},
		{"a replica", "edge", replica, "(web.1.runs) serves", ""},
		{"one told to stop", "edge", of(record("w1", "web.1.stopping", "10.0.0.10", as("web-id"))), "(web.1.stopping)", ""},
		{"with names", "edge", of(record("w2", "proxy", "10.0.0.20")), "(proxy)", "no names"},
		{"of another service", "edge", of(record("w1", "web.1.runs", "10.0.0.10", as("mail-id"))), "(web.1.runs)", "no such task"},
		{"without a route", "edge", of(record("w2", "mail.1.mails", "10.0.0.20", as("mail-id"))), "(mail.1.mails)", "no such task"},
		{"a proxy as a replica", "edge", of(record("w2", "proxy", "10.0.0.20", as("web-id"))), "(proxy)", "no such task"},
	})

	members := []cluster.Member{
		{Node: cluster.Node{ID: "w1", Role: "worker", DataPath: addr("192.0.2.1")}},
		{Node: cluster.Node{ID: "w2", Role: "worker", DataPath: addr("192.0.2.2")}},
	}
	barred := func(w world) (from []netip.Addr) {
		tunnels := w.facts().barred("m", members)
		if onWorker := w.factsOnWorker().barred("self", members); !slices.Equal(onWorker, tunnels) {
			t.Errorf("a worker bars %v, and a manager %v", onWorker, tunnels)
		}
		for _, tunnel := range tunnels {
			if tunnel.VNI == 4 {
				from = append(from, tunnel.From)
			}
		}
		return from
	}
	if got := barred(w); len(got) > 0 {
		t.Errorf("bars %v", got)
	}

	unlabelled, optedOut, managersOnly := edgeWorld(), edgeWorld(), edgeWorld()
	put(unlabelled, keyspace.SpecPrefix+"w2", cluster.NodeSpec{})
	upgrading := unlabelled.facts()
	upgrading.migrating = true
	checkFacts(t, upgrading, []validationCase{{"a proxy during an upgrade", "edge", proxy, "(proxy)", ""}})

	put(optedOut, keyspace.SpecPrefix+"w2", cluster.NodeSpec{Labels: map[string]string{api.LabelEdge: "false"}})
	put(managersOnly, object.KeyEdge, object.Edge{EdgeSettings: api.EdgeSettings{ManagersOnly: true}})
	for _, w := range []world{unlabelled, optedOut, managersOnly} {
		check(t, w, []validationCase{
			{"an unwanted proxy", "edge", proxy, "", "no proxy"},
			{"a replica without a proxy", "edge", replica, "(web.1.runs) serves", ""},
		})
		if got := barred(w); !slices.Equal(got, []netip.Addr{addr("192.0.2.2")}) {
			t.Errorf("bars %v", got)
		}
	}
}
