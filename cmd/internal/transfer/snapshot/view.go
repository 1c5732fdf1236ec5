package snapshot

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/volume"
)

// view is the cluster at one moment. Its methods are pure.
type view struct {
	nodes     []object.Node              // sorted by name; no witness
	services  map[string]*object.Service // by name
	bindings  []*object.Binding
	schedules map[string]*object.Schedule // by volume
	silent    []string                    // the names of hosts that keep copies of the volume asked for, and did not answer
	reported  []object.Snapshot           // the vouched copies in the hosts' reports, of which a survey drops some
}

// data identifies a volume on all hosts and in all generations.
type data struct{ name, lineage string }

func dataOf(k object.Snapshot) data { return data{k.Volume, volume.Lineage(k.InstanceID)} }

// site is a volume on a host.
type site struct {
	node object.Node
	volume.Instance
}

func (s site) data() data { return data{s.Name, volume.Lineage(s.ID)} }

func ready(n object.Node) bool { return n.Status.State == swarm.NodeStateReady }

// node returns a node by its ID or name. One that has left the cluster is not ready.
func (v *view) node(ref string) (n object.Node, member bool) {
	i := slices.IndexFunc(v.nodes, func(n object.Node) bool { return n.ID == ref })
	if i < 0 {
		i = slices.IndexFunc(v.nodes, func(n object.Node) bool { return n.Name() == ref })
	}
	if i < 0 {
		return object.Node{Node: swarm.Node{ID: ref}}, false
	}
	return v.nodes[i], true
}

// sites returns the volumes that are in service, and on a host's own disks.
func (v *view) sites() (all []site) {
	for _, n := range v.nodes {
		for _, c := range n.Volumes {
			if s := (site{n, c}); c.ID != "" && c.MovedTo == "" && !c.Portable && v.believes(s) {
				all = append(all, s)
			}
		}
	}
	return all
}

// believes reports whether a host has the data that it claims. A worker knows the identity of each volume that it once had, and could
// push the good copies of that out with others.
func (v *view) believes(s site) bool {
	if !s.node.Worker {
		return true
	}
	if bound := v.boundTo(s.data()); len(bound) > 0 {
		return bound[0].Node == s.node.ID
	}

	return !slices.ContainsFunc(v.nodes, func(n object.Node) bool {
		c, _ := n.Volume(s.Name)
		return !n.Worker && c.MovedTo == "" && (site{n, c}).data() == s.data()
	})
}

// boundTo returns the bindings to any generation of some data.
func (v *view) boundTo(d data) []*object.Binding {
	return filter(v.bindings, func(b *object.Binding) bool { return (data{b.Volume, volume.Lineage(b.ID)}) == d })
}

// bound reports whether a replica of an existing service is bound to a volume.
func (v *view) bound(s site) bool {
	return slices.ContainsFunc(v.boundTo(s.data()), func(b *object.Binding) bool {
		return b.Node == s.node.ID && b.ID == s.ID && v.services[b.Service] != nil
	})
}

// locate returns the volume that a user means: the only one of that name, or the only one with replicas. from may name its node.
func (v *view) locate(name, from string) (site, error) {
	found := filter(v.sites(), func(s site) bool { return s.Name == name && (from == "" || s.node.ID == from) })
	if bound := filter(found, v.bound); len(bound) == 1 {
		found = bound
	}

	switch len(found) {
	case 0:
		return site{}, v.missing(name)
	case 1:
		return found[0], nil
	}

	var hosts []string
	for _, s := range found {
		hosts = append(hosts, s.node.Name())
	}
	return site{}, apierror.Conflict("%s each have a volume %s: choose one with --from HOST", list(hosts), name)
}

func (v *view) missing(name string) error {
	for _, n := range v.nodes {
		if c, _ := n.Volume(name); c.Portable {
			return apierror.Invalid("volume %s is on a server or in memory: only what is on a host's disks can be copied", name)
		}
	}
	if len(v.kept(func(_ object.Node, k object.Snapshot) bool { return k.Volume == name })) > 0 {
		return apierror.NotFound("only copies of volume %s are left: minictl volume restore %[1]s puts the newest into service", name)
	}
	return apierror.NotFound("no such volume: %s; minictl volume copies lists them", name)
}

// together returns the names of a volume, and of the others that its replicas have there.
func (v *view) together(s site) []string {
	names, users := []string{s.Name}, v.boundTo(s.data())
	for _, b := range v.bindings {
		c, _ := s.node.Volume(b.Volume)
		theirs := slices.ContainsFunc(users, func(u *object.Binding) bool { return u.Replica == b.Replica })
		if theirs && b.Node == s.node.ID && c.ID == b.ID && c.ID != "" && c.MovedTo == "" && !slices.Contains(names, b.Volume) {
			names = append(names, b.Volume)
		}
	}
	return names
}

// excluded returns a service that has some data, and whose constraints keep it off a node; or nil.
func (v *view) excluded(n object.Node, users []*object.Binding) *object.Service {
	for _, b := range users {
		if s := v.services[b.Service]; s != nil && s.Spec.TaskTemplate.Placement != nil && !schedule.Meets(s.Spec.TaskTemplate.Placement.Constraints, n) {
			return s
		}
	}
	return nil
}

// foreign returns a service that has some data, and whose image a node cannot run; or nil.
func (v *view) foreign(n object.Node, users []*object.Binding) *object.Service {
	for _, b := range users {
		if s := v.services[b.Service]; s != nil && schedule.Foreign(s.Spec.TaskTemplate.Placement, n) {
			return s
		}
	}
	return nil
}

// mayKeep returns an error if a worker would get data through a copy that it could not get through a replica.
func (v *view) mayKeep(keeper object.Node, s site) error {
	if !keeper.Worker || keeper.ID == s.node.ID {
		return nil
	}
	if service := v.excluded(keeper, v.boundTo(s.data())); service != nil {
		return apierror.Forbidden("it is a worker, and the constraints of service %s keep volume %s from it: choose another host",
			service.Spec.Name, s.Name)
	}
	return nil
}

// keeper chooses where a volume's next copy goes: to the last one if possible, since only changes are sent there. A host keeps its
// own copies only if there is no other manager. That one is down is no reason: the status would then look better than it is.
func (v *view) keeper(s site) (object.Node, error) {
	others := filter(v.nodes, func(n object.Node) bool { return !n.Worker && n.ID != s.node.ID })
	if len(others) == 0 {
		return s.node, nil
	}
	if others = filter(others, ready); len(others) == 0 {
		return object.Node{}, apierror.Unavailable("cannot copy %s: all other managers are down; name %s as the host to keep a copy there",
			s.Name, s.node.Name())
	}

	rank := func(n object.Node) []int64 {
		var last, load, drained int64
		for _, k := range n.Snapshots {
			if load += k.Size; dataOf(k) == s.data() {
				last = 1 + int64(k.Number)
			}
		}
		if n.Spec.Availability == swarm.NodeAvailabilityDrain {
			drained = 1
		}
		return []int64{drained, -last, load}
	}
	return slices.MinFunc(others, func(a, b object.Node) int { return slices.Compare(rank(a), rank(b)) }), nil
}

// kept returns the copies that pass a filter, the newest first, with their hosts' names.
func (v *view) kept(keep func(object.Node, object.Snapshot) bool) (all []object.Snapshot) {
	for _, n := range v.nodes {
		for _, k := range n.Snapshots {
			if k.Host = n.Name(); keep(n, k) {
				all = append(all, k)
			}
		}
	}

	slices.SortStableFunc(all, func(a, b object.Snapshot) int { return cmp.Or(cmp.Compare(b.Number, a.Number), b.Time.Compare(a.Time)) })
	return all
}

// maxNumber is more copies than a cluster ever takes. A worker that claims more cannot make the next number overflow.
const maxNumber = 1 << 30

// nextNumber returns a number above those of the named volumes' copies, also on hosts that are down.
func (v *view) nextNumber(names []string) int {
	var last int
	for _, k := range slices.Concat(v.reported, v.kept(v.vouched)) {
		if slices.Contains(names, k.Volume) && k.Number < maxNumber {
			last = max(last, k.Number)
		}
	}
	return last + 1
}

// vouched reports whether there is more than a worker's word for a copy. It could otherwise silence a schedule, or have its own
// files restored.
func (v *view) vouched(n object.Node, k object.Snapshot) bool {
	c, _ := n.Volume(k.Volume)
	own, s := site{n, c}, v.schedules[k.Volume]
	return !n.Worker || s != nil && s.BackupHost == n.ID || own.data() == dataOf(k) && c.MovedTo == "" && v.believes(own)
}

// copiesOf returns the copies of some data, the newest first. Unless strict, a worker's word is enough if there are no others.
func (v *view) copiesOf(d data, strict bool) []object.Snapshot {
	all := v.kept(func(n object.Node, k object.Snapshot) bool { return dataOf(k) == d && v.vouched(n, k) })
	if len(all) == 0 && !strict {
		return v.kept(func(_ object.Node, k object.Snapshot) bool { return dataOf(k) == d })
	}
	return all
}

// superseded returns the volumes of a node of which a binding or a manager has a later generation elsewhere. One that a replica is
// bound to stays in service, whatever else there is.
func (v *view) superseded(n object.Node) (all []successor) {
	for _, c := range n.Volumes {
		var host string
		for _, other := range v.nodes {
			if theirs, _ := other.Volume(c.Name); !other.Worker && volume.Supersedes(theirs.ID, c.ID) {
				host = other.Name()
			}
		}
		for _, b := range v.boundTo(site{n, c}.data()) {
			if b.Node != n.ID && b.ID != c.ID && volume.CompareGenerations(b.ID, c.ID) >= 0 {
				host = b.Host
			}
		}

		if host != "" && c.ID != "" && c.MovedTo == "" && !v.bound(site{n, c}) {
			all = append(all, successor{Volume: c, Host: host})
		}
	}
	return all
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

func namesOf(all []volume.Volume) (names []string) {
	for _, v := range all {
		names = append(names, v.Name)
	}
	return names
}

func byName(a, b object.Node) int { return cmp.Compare(a.Name(), b.Name()) }

// list joins names for a sentence.
func list(names []string) string { return strings.Join(names, ", ") }
