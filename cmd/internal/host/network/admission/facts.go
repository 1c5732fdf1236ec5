package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// facts is an immutable snapshot of the store's objects that endpoint records are validated against.
type facts struct {
	cluster, epoch string
	rev            store.Revision
	recovering     bool // see Takeover
	migrating      bool // the store does not have Config.Format yet

	networks table[catalog.Network]
	leases   table[lease] // by NETWORK/ADDRESS
	kept     table[object.KeptAddress]
	services table[object.Service]
	tasks    table[object.Task]
	statuses table[object.Status]
	grants   table[object.Grant]
	specs    table[cluster.NodeSpec]
	edge     table[object.Edge] // a single entry with an empty ID

	running  map[string]*object.Task   // the tasks that have a host and have not ended, by lower-case container name
	named    map[string][]*object.Task // the running tasks with a custom container name, by that name
	onHost   map[cluster.NodeID][]*object.Task
	reserved reserved
}

// lease names the host that holds an address. Node is empty for a service's virtual IP.
type lease struct{ Node cluster.NodeID }

// current returns the facts of this host's copy of the store. v.mu must be held.
//
// After a rejoin, the copy is empty or replays history. Validating against it would interrupt running traffic, so the
// old epoch's facts stay until followEpoch replaces them.
func (v *Validator) current() *facts {
	_, rev, _ := v.cfg.Store.Range(context.Background(), keyspace.Epochs, false) // any small range tells the revision
	switch was := v.facts; {
	case was == nil || was.cluster != v.cfg.Cluster.ID():
		v.facts = v.read()
	case was.rev != rev && was.epoch == v.cfg.Cluster.Epoch():
		if now := v.read(); now.epoch == was.epoch {
			v.facts = now
		}
	}
	return v.facts
}

// read builds new facts from this host's copy of the store. Reading that copy cannot fail. v.mu must be held.
func (v *Validator) read() *facts {
	pairs, rev, _ := v.cfg.Store.Range(context.Background(), "", false)
	f := newFacts(pairs, v.facts)

	stored := table[format.Record]{}.next(pairs, keyspace.Format).get("")
	f.migrating = *cmp.Or(stored, &format.Record{}) != v.cfg.Format

	// The epoch changes before the copy does, so it is read second.
	f.rev, f.recovering, f.cluster, f.epoch = rev, v.cfg.Takeover.RecoveryPending(), v.cfg.Cluster.ID(), v.cfg.Cluster.Epoch()
	return f
}

// newFacts decodes the store's sorted pairs. It reuses the unchanged values of old, which may be nil.
func newFacts(pairs []store.Pair, old *facts) *facts {
	if old == nil {
		old = &facts{}
	}

	f := &facts{
		networks: old.networks.next(pairs, keyspace.NetworkPrefix),
		leases:   old.leases.next(pairs, keyspace.AddressPrefix),
		kept:     old.kept.next(pairs, object.KeyKeptAddress),
		services: old.services.next(pairs, object.KeyService),
		tasks:    old.tasks.next(pairs, object.KeyTask),
		statuses: old.statuses.next(pairs, object.KeyStatus),
		grants:   old.grants.next(pairs, object.KeyGrant),
		specs:    old.specs.next(pairs, keyspace.SpecPrefix),
		edge:     old.edge.next(pairs, object.KeyEdge),

		running: old.running, named: old.named, onHost: old.onHost, reserved: old.reserved,
	}

	if f.tasks.changed || f.statuses.changed {
		f.indexTasks()
	}
	if f.services.changed || f.networks.changed {
		f.reserved = f.reserveNames()
	}
	return f
}

func (f *facts) indexTasks() {
	f.running, f.onHost = map[string]*object.Task{}, map[cluster.NodeID][]*object.Task{}
	f.named = map[string][]*object.Task{}
	for id, stored := range f.tasks.all {
		t := *stored
		if st := f.statuses.get(id); st != nil && st.Node == t.Node {
			t.SetStatus(*st)
		}

		if host := cluster.NodeID(t.Node); host != "" && !t.Ended() {
			f.running[fold(t.ContainerName())], f.onHost[host] = &t, append(f.onHost[host], &t)
			if name := t.Options.Name; name != "" {
				f.named[name] = append(f.named[name], &t)
			}
		}
	}
}

// holder returns the lease of an address, or nil.
func (f *facts) holder(network string, a netip.Addr) *lease {
	return f.leases.get(network + "/" + a.String())
}

// keeper returns the service that owns an address, as a fixed address or as the kept address of a replica, or nil.
func (f *facts) keeper(n *catalog.Network, a netip.Addr) *object.Service {
	for _, s := range f.services.all {
		if slices.Contains(s.Options.Addresses[n.Name], a) {
			return s
		}
	}

	kept := f.kept.get(strings.TrimPrefix(object.KeptAddressesOn(n.Name), object.KeyKeptAddress) + a.String())
	if kept == nil || kept.NetworkID != n.ID || kept.Slot == 0 {
		return nil
	}
	return f.services.get(kept.ServiceID)
}

// taskOf returns the task that a record's host runs in its container, or nil.
func (f *facts) taskOf(r cluster.Owned) *object.Task {
	if t := f.running[fold(r.Name)]; t != nil && t.Node == string(r.Owner) {
		return t
	}

	for _, t := range f.named[r.Name] { // a task and its replacement share a custom container name
		if t.Node == string(r.Owner) && t.Status.Container == r.Container {
			return t
		}
	}
	return nil
}

// attachment returns a task's service name and aliases on a network, or nil if t is nil or not on the network.
func attachment(t *object.Task, network string) (names []string) {
	if t == nil {
		return nil
	}

	for _, on := range t.Spec.Networks {
		if on.Target == network {
			return append([]string{t.Name}, on.Aliases...)
		}
	}
	return nil
}

// table is the decoded values below one prefix.
type table[T any] struct {
	prefix  string
	pairs   []store.Pair // sorted by key
	values  []*T         // parallel to pairs; nil if the value cannot be decoded
	changed bool         // the pairs differ from the previous table's
}

// next returns the table for another state of the store. It decodes only the changed values.
func (t table[T]) next(pairs []store.Pair, prefix string) table[T] {
	from, _ := slices.BinarySearchFunc(pairs, prefix, compareKey)
	to := from
	for to < len(pairs) && strings.HasPrefix(pairs[to].Key, prefix) {
		to++
	}

	if t.changed = !slices.EqualFunc(t.pairs, pairs[from:to], samePair); !t.changed {
		return t
	}

	// Clone the pairs, because a subslice would keep the store's other values in memory.
	now := table[T]{prefix: prefix, pairs: slices.Clone(pairs[from:to]), values: make([]*T, to-from), changed: true}
	old := 0
	for i, p := range now.pairs {
		for old < len(t.pairs) && t.pairs[old].Key < p.Key {
			old++
		}

		if old < len(t.pairs) && samePair(t.pairs[old], p) {
			now.values[i] = t.values[old]
		} else if v := new(T); json.Unmarshal(p.Value, v) == nil {
			now.values[i] = v
		}
	}
	return now
}

// get returns the value of an ID, or nil.
func (t table[T]) get(id string) *T {
	if i, ok := slices.BinarySearchFunc(t.pairs, t.prefix+id, compareKey); ok {
		return t.values[i]
	}
	return nil
}

// all yields the IDs and values in order.
func (t table[T]) all(yield func(id string, value *T) bool) {
	for i, v := range t.values {
		if v != nil && !yield(t.pairs[i].Key[len(t.prefix):], v) {
			return
		}
	}
}

func compareKey(p store.Pair, key string) int { return strings.Compare(p.Key, key) }

// samePair compares the values, because revisions repeat in another epoch.
func samePair(a, b store.Pair) bool { return a.Key == b.Key && string(a.Value) == string(b.Value) }
