// Package volumebinding ties replicas to their local volumes, as Kubernetes binds a claim to a local persistent volume. It is pure.
//
// A name does not identify data: any host creates an empty volume for a name that it lacks. So names matter only for a
// replica's first placement (first.go). That writes an object.Binding, which gets the volume's identity once the host has
// prepared the task. Only then may the task start. It carries the identity, and its host refuses any other volume.
//
// From then on the replica runs on that copy, or waits (place.go). A binding changes only when a user says so
// (rebind.go), or when its identity turns up on another host.
//
// Writable bind mounts tie replicas in the same way (directory.go).
//
// A worker's report may be a lie, so it counts only for replicas that the worker may get anyway (worker.go).
package volumebinding

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// State is the input of a Table, which does not modify it.
type State struct {
	Services []*object.Service
	Nodes    []object.Node
	Bindings []*object.Binding
	Holds    []*object.Hold
	Now      time.Time
}

// Table is a working copy of the bindings.
type Table struct {
	given    State
	services map[string]*object.Service // by name
	members  map[string]object.Node
	bindings map[object.Replica][]*object.Binding
	users    map[place][]*object.Binding
	portable map[string][]object.Node // by name: the hosts on which a volume is so
	slots    map[slotsOf][]int        // results of Slots, until a binding changes
}

type slotsOf struct {
	service string
	version uint64
}

// place is where a copy of a volume is.
type place struct{ node, volume string }

// New returns a Table of the state's bindings.
func New(s State) *Table {
	tb := &Table{
		given: s, services: map[string]*object.Service{}, members: map[string]object.Node{},
		bindings: map[object.Replica][]*object.Binding{}, users: map[place][]*object.Binding{},
		portable: map[string][]object.Node{}, slots: map[slotsOf][]int{},
	}
	for _, v := range s.Services {
		tb.services[v.Spec.Name] = v
	}
	for _, n := range s.Nodes {
		tb.members[n.ID] = n
		for _, c := range n.Volumes {
			if c.Portable {
				tb.portable[c.Name] = append(tb.portable[c.Name], n)
			}
		}
	}
	for _, b := range slices.SortedFunc(slices.Values(s.Bindings), byKey) {
		tb.add(new(*b))
	}
	return tb
}

func byKey(a, b *object.Binding) int {
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Global, b.Global),
		cmp.Compare(a.Volume, b.Volume))
}

// All returns the bindings by service, slot and volume.
func (tb *Table) All() []*object.Binding {
	all := slices.Concat(slices.Collect(maps.Values(tb.bindings))...)
	slices.SortFunc(all, byKey)
	return all
}

// Changes returns the bindings to write and to delete, with the revisions that they were read at.
func (tb *Table) Changes() (put, drop []*object.Binding) {
	before := map[string]*object.Binding{}
	for _, b := range tb.given.Bindings {
		before[b.Key()] = b
		if tb.find(b.Replica, b.Volume) == nil {
			drop = append(drop, b)
		}
	}

	for _, b := range tb.All() {
		was := before[b.Key()]
		if was != nil {
			b.Rev = was.Rev
		}
		if was == nil || *was != *b {
			put = append(put, b)
		}
	}
	return put, drop
}

func (tb *Table) find(r object.Replica, volume string) *object.Binding {
	for _, b := range tb.bindings[r] {
		if b.Volume == volume {
			return b
		}
	}
	return nil
}

func (tb *Table) add(b *object.Binding) {
	clear(tb.slots)
	at := place{b.Node, b.Volume}
	tb.bindings[b.Replica], tb.users[at] = append(tb.bindings[b.Replica], b), append(tb.users[at], b)
	slices.SortFunc(tb.bindings[b.Replica], byKey)
}

func (tb *Table) drop(b *object.Binding) {
	clear(tb.slots)
	at, is := place{b.Node, b.Volume}, func(o *object.Binding) bool { return o == b }
	tb.bindings[b.Replica], tb.users[at] = slices.DeleteFunc(tb.bindings[b.Replica], is), slices.DeleteFunc(tb.users[at], is)
}

// node returns a binding's node. Of one that has left the cluster only ID and name are known.
func (tb *Table) node(b *object.Binding) object.Node {
	n, member := tb.members[b.Node]
	if !member {
		n.ID, n.Description.Hostname = b.Node, b.Host
	}
	return n
}

// of returns the bindings that apply to a task. Its replica may have more, from volumes that the spec no longer mounts.
func (tb *Table) of(s *object.Service, t *object.Task) (out []*object.Binding) {
	// A task may mount hundreds of volumes, nearly always on one node. So the mounts are listed again only when the node changes.
	var nodeID string
	var bindableNames []string
	for i, b := range tb.bindings[ReplicaOf(s, t)] {
		if i == 0 || b.Node != nodeID {
			nodeID = b.Node
			bindableNames = bindable(t, tb.node(b))
		}
		if slices.Contains(bindableNames, b.Volume) {
			out = append(out, b)
		}
	}
	return out
}

// Bound reports whether the task is tied to a host.
func (tb *Table) Bound(s *object.Service, t *object.Task) bool { return len(tb.of(s, t)) > 0 }

// Slots returns the slots of a replicated service that have data, the longest bound first. Scaling keeps to this order,
// so that a single replica that was scaled up and down again has its own data.
func (tb *Table) Slots(s *object.Service) []int {
	key := slotsOf{s.ID, s.Version}
	if slots, known := tb.slots[key]; known {
		return slots
	}

	since := map[int]time.Time{}
	for r := range tb.bindings {
		if r.Service != s.Spec.Name || r.Slot == 0 {
			continue
		}
		for _, b := range tb.of(s, Example(s, r.Slot)) {
			if at, ok := since[r.Slot]; !ok || b.Created.Before(at) {
				since[r.Slot] = b.Created
			}
		}
	}
	tb.slots[key] = slices.SortedFunc(maps.Keys(since), func(a, b int) int { return cmp.Or(since[a].Compare(since[b]), cmp.Compare(a, b)) })
	return tb.slots[key]
}

// Bind binds the volumes and directories of an assigned task to its node, unless they are bound.
func (tb *Table) Bind(s *object.Service, t *object.Task) {
	n, member := tb.members[t.Node]
	if !member || HasDisposableData(&s.Spec) || tb.Displaced(s, t) != "" {
		return
	}

	tb.bindDirectories(s, t, n)
	r := ReplicaOf(s, t)
	for _, name := range Local(t, n) {
		c, exists := n.Volume(name)
		b := tb.find(r, name)
		switch {
		case b != nil:
			// A volume that was made for a container goes again if the container cannot be created.
			if b.ID == "" && c.MovedTo == "" && t.Status.Container != "" {
				b.ID = c.ID
			}
		case t.Ended() && n.Identifies && (!exists || cmp.Or(t.Volumes[name], c.ID) != c.ID): // a user has removed it since
		default:
			tb.add(&object.Binding{
				Replica: r, Volume: name, Created: tb.latest(s), Node: n.ID, Host: n.Name(), ID: cmp.Or(t.Volumes[name], c.ID),
			})
		}
	}
}

// latest returns the time for a new binding of s. It keeps the order of Slots if another leader's clock was ahead.
func (tb *Table) latest(s *object.Service) time.Time {
	at := tb.given.Now
	for _, b := range tb.given.Bindings {
		if b.Service == s.Spec.Name && !b.Created.Before(at) {
			at = b.Created.Add(1)
		}
	}
	return at
}

// Identities returns the identities of a task's volumes by name, and whether all are known.
func (tb *Table) Identities(s *object.Service, t *object.Task) (ids map[string]string, complete bool) {
	complete = true
	for _, b := range tb.of(s, t) {
		if b.IsDirectory() {
			continue
		}
		if b.ID == "" {
			complete = false
			continue
		}
		if ids == nil {
			ids = map[string]string{}
		}
		ids[b.Volume] = b.ID
	}
	return ids, complete
}

// Displaced returns why an assigned task must get off its volumes now, or "".
func (tb *Table) Displaced(s *object.Service, t *object.Task) string {
	if why := tb.held(t, tb.members[t.Node]); why != "" {
		return why
	}
	for _, b := range tb.of(s, t) {
		if id := t.Volumes[b.Volume]; b.Node != t.Node || id != "" && id != b.ID {
			return "the replica is bound to " + volume.Describe(b.Volume) + " on " + tb.node(b).Name()
		}
	}
	return ""
}

// Held reports whether a move or a restore wants an assigned task off its volumes.
func (tb *Table) Held(t *object.Task) bool { return tb.held(t, tb.members[t.Node]) != "" }

// held returns the reason of a hold on one of the task's volumes on n, or "". A restore is one too.
func (tb *Table) held(t *object.Task, n object.Node) string {
	for _, c := range n.Volumes {
		if c.Restoring && slices.Contains(Local(t, n), c.Name) {
			if c.Converting {
				return "volume " + c.Name + " is changing its file system"
			}
			return "volume " + c.Name + " is being restored from a copy"
		}
		if c.Restoring && !c.Converting && c.HasDevice && bindsDirectoryOf(t, n, c.Name) {
			return "the directory of volume " + c.Name + " is being restored from a copy"
		}
	}
	for _, h := range tb.given.Holds {
		if h.Node == n.ID && slices.Contains(Local(t, n), h.Volume) {
			return cmp.Or(h.Why, "volume "+h.Volume+" is held")
		}
	}
	return ""
}

// Reconcile brings the bindings in line with what hosts report. tasks are sorted, the oldest first.
func (tb *Table) Reconcile(tasks []*object.Task) {
	type use struct {
		object.Replica
		place
	}
	used := map[use]bool{}
	for _, t := range tb.witnesses(tasks) {
		s, n := tb.services[t.Name], tb.members[t.Node]
		tb.Bind(s, t)
		for _, name := range bindable(t, n) {
			if !t.Ended() || !n.Identifies {
				used[use{ReplicaOf(s, t), place{t.Node, name}}] = true
			}
		}
	}

	for _, b := range tb.All() {
		s := tb.services[b.Service]
		_, member := tb.members[b.Node]
		switch {
		case s != nil && HasDisposableData(&s.Spec), b.Global != "" && !member, b.IsDirectory() && s == nil && !member:
			tb.drop(b)
		case b.RemovedFrom != "":
			tb.awaitRestore(s, b)
		case b.ID == "" && !b.Used && !b.Chosen && !used[use{b.Replica, place{b.Node, b.Volume}}]: // nothing was written: any host will do
			tb.drop(b)
		case b.ID != "" && b.Global == "":
			tb.follow(b)
		}
	}
	tb.followOtherData()
}

// witnesses returns the tasks that show where replicas have their data, the most telling first: those that run, those
// that ran, the latest first, and those about to. A replica without a binding gets it from them.
func (tb *Table) witnesses(tasks []*object.Task) []*object.Task {
	var run, ran, will []*object.Task
	for _, t := range tasks {
		if s := tb.services[t.Name]; s == nil || s.ID != t.Service || t.Node == "" || !mayBind(t) {
			continue
		}
		switch {
		case t.Wanted() && t.State() == swarm.TaskStateRunning:
			run = append(run, t)
		case !t.Status.Started.IsZero() || t.State() == swarm.TaskStateComplete || t.Run > 0:
			ran = append(ran, t)
		case t.Wanted() && !t.Ended():
			will = append(will, t)
		}
	}
	slices.Reverse(ran)
	return slices.Concat(run, ran, will)
}

// awaitRestore binds a replica whose volume was removed to the one that takes its place. A copy per host, or one that no
// replica would have used, is simply forgotten.
func (tb *Table) awaitRestore(s *object.Service, b *object.Binding) {
	if !tb.mounted(b) || s.ID != b.RemovedFrom || !PerSlot(Example(s, b.Slot)) && (!Single(&s.Spec) || b.Slot != tb.onlySlot(s)) {
		tb.drop(b)
	} else if c, _ := tb.node(b).Volume(b.Volume); c.ID != "" && c.ID != b.ID {
		b.ID, b.RemovedFrom = c.ID, ""
	}
}

// LeftBehind reports whether an ended task's container keeps a user from removing a copy that its replica has left.
func (tb *Table) LeftBehind(s *object.Service, t *object.Task) bool {
	return slices.ContainsFunc(tb.of(s, t), func(b *object.Binding) bool {
		return !b.IsDirectory() && b.Node != t.Node && (t.Status.Container != "" || len(t.Status.Earlier) > 0)
	})
}

// follow moves a binding to the one host that has its data, if its own has not. That host has joined again under a new
// ID, or the store has forgotten a move because it was restored or taken over.
//
// A later generation is its data wherever that is, also on a host that is down: a move was taken back, or a copy restored.
func (tb *Table) follow(b *object.Binding) {
	for _, n := range tb.given.Nodes {
		if c, _ := n.Volume(b.Volume); c.MovedTo == "" && volume.Supersedes(c.ID, b.ID) && (n.ID == b.Node || tb.mayInherit(n, b)) {
			tb.drop(b)
			b.Node, b.Host, b.ID = n.ID, n.Name(), c.ID
			tb.add(b)
		}
	}
	if n, member := tb.members[b.Node]; member && (!n.Identifies || has(n, b)) {
		return
	}

	found := slices.DeleteFunc(slices.Clone(tb.given.Nodes), func(n object.Node) bool { return !has(n, b) || !tb.mayInherit(n, b) })
	if len(found) == 1 && found[0].Status.State == swarm.NodeStateReady { // the report of a host that is down may be old
		tb.drop(b)
		b.Node, b.Host = found[0].ID, found[0].Name()
		tb.add(b)
	}
}

// has reports whether n has the binding's data.
func has(n object.Node, b *object.Binding) bool {
	c, ok := n.Volume(b.Volume)
	return ok && c.ID == b.ID && c.MovedTo == ""
}
