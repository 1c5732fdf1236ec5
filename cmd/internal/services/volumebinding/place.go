package volumebinding

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/volume"
)

// Verdict says where a task's volumes let it run. The zero value lets it run anywhere.
type Verdict struct {
	schedule.Limits
	// Wait is the reason that it can run nowhere.
	Wait string
	Held bool // the reason is a hold, which passes
	// Later is how long to put the decision off, because more will be known.
	Later time.Duration

	replica  object.Replica
	lossHint string // for a replica that is bound
	moveHint string // for a replica that is bound to a directory
	sites    []site // what Limits allows, if it is limited to existing copies
}

// Where returns where a task may run. age is how long it has waited for that.
func (tb *Table) Where(s *object.Service, t *object.Task, age time.Duration) Verdict {
	if !mayBind(t) {
		return tb.awaitDirectories(t)
	}

	v := Verdict{replica: ReplicaOf(s, t)}
	bound := tb.of(s, t)
	for _, b := range bound {
		if v.Wait = tb.held(t, tb.node(b)); v.Wait != "" {
			v.Held = true
			return v
		}
		if c, _ := tb.node(b).Volume(b.Volume); c.Unmounted {
			v.Wait = unmounted(b.Volume, tb.node(b))
			return v
		}
		if problem := tb.Problem(b); problem != "" {
			v.Wait = fmt.Sprintf("%s %s; %s", volume.Describe(b.Volume), problem, tb.lossHint(s, b))
			return v
		}
		v.lossHint = cmp.Or(v.lossHint, tb.lossHint(s, b))
		if b.IsDirectory() {
			v.moveHint = cmp.Or(v.moveHint, tb.moveHint(s, b))
		}
		v.narrow([]site{{tb.node(b), b.Volume}})
		if v.Wait != "" {
			return v
		}
	}

	if t.For == "" && !HasDisposableData(&s.Spec) {
		tb.first(&v, s, t, bound, age)
		tb.joinDirectories(&v, s, t)
	}

	sites := v.sites
	v.Allow = func(n object.Node) bool { return (sites == nil || among(sites, n)) && tb.barred(t, n) == "" }
	if v.Wait == "" {
		v.Wait = tb.allBarred(t, sites)
	}
	return v
}

// Problem completes "volume NAME …" if the binding's host does not have its data. Otherwise it returns "".
func (tb *Table) Problem(b *object.Binding) string {
	n, member := tb.members[b.Node]
	c, exists := n.Volume(b.Volume)
	switch {
	case !member:
		return "is on " + b.Host + ", which has left the cluster"
	case c.Superseded:
		return "on " + n.Name() + " is superseded by the one on " + c.MovedTo
	case c.MovedTo != "":
		return "has moved from " + n.Name() + " to " + c.MovedTo + ", which does not report it"
	case c.Unmounted:
		return "is on a disk that is not mounted on " + n.Name()
	case b.ID == "" || !n.Identifies || c.ID == b.ID:
		return ""
	case c.Importing:
		return "is being imported on " + n.Name()
	case b.RemovedFrom != "":
		return "was removed from " + n.Name() + ", and has not been imported or created again"
	case exists:
		return "on " + n.Name() + " is not the one that the replica wrote to"
	}
	return "is missing on " + n.Name()
}

// Status returns "bound", or why the binding's replica does not use it.
func (tb *Table) Status(b *object.Binding) string {
	s := tb.services[b.Service]
	switch problem := tb.Problem(b); {
	case problem != "" && b.IsDirectory():
		return "the directory " + problem
	case problem != "":
		return "the volume " + problem
	case s == nil:
		return api.ServiceRemoved
	case b.ID == "" && !b.IsDirectory() && tb.node(b).Identifies:
		return "not created yet"
	case !tb.mounted(b):
		return "not mounted"
	case s.Spec.Mode.Replicated == nil:
	case uint64(slices.Index(tb.Slots(s), b.Slot)) >= *s.Spec.Mode.Replicated.Replicas:
		return "scaled down"
	}
	return api.Bound
}

// barred returns why the task must not use the volumes that n has or would create, or "".
func (tb *Table) barred(t *object.Task, n object.Node) string {
	for _, m := range named(t) {
		name := expand(m, t, n)
		switch c, exists := n.Volume(name); {
		case c.MovedTo != "":
			return fmt.Sprintf("volume %s on %s is an old copy of the one on %s; to go back to it, restore it from "+
				"`minictl volume copies %[1]s`, or to start without it, use `minictl service bind --empty`", name, n.Name(), c.MovedTo)
		case c.Unmounted:
			return unmounted(name, n)
		case c.Importing:
			return "volume " + name + " is being imported on " + n.Name()
		case !local(m, t, n) || !tb.meantRemote(m, t, name, exists):
		case !slices.ContainsFunc(tb.users[place{n.ID, name}], func(b *object.Binding) bool { return b.Service == t.Name }):
			return fmt.Sprintf("volume %s is remote, but on %s it would be a local one; `minictl --node %[2]s volume create` it with its options",
				name, n.Name())
		}
	}
	return tb.held(t, n)
}

func unmounted(name string, n object.Node) string {
	return fmt.Sprintf("the disk of volume %s is not mounted on %s; mount it, and the replica starts: "+
		"`minictl --node %[2]s volume inspect %[1]s` shows where. If that directory is meant to be empty, put a file in it", name, n.Name())
}

// meantRemote reports whether a mount means a volume on a server. Other hosts' volumes tell only if there is none here.
func (tb *Table) meantRemote(m mount.Mount, t *object.Task, name string, exists bool) bool {
	tells := func(n object.Node) bool { return tb.believes(n, t) }
	return volume.Shared(options(m)) || slices.Contains(t.Remote, name) || !exists && slices.ContainsFunc(tb.portable[name], tells)
}

// allBarred returns a reason if barred rules out every host that the task could have had.
func (tb *Table) allBarred(t *object.Task, sites []site) (why string) {
	for _, n := range tb.given.Nodes {
		if sites != nil && !among(sites, n) || t.For != "" && t.For != n.ID || !meets(t.Spec, n) {
			continue
		}
		if why = tb.barred(t, n); why == "" {
			return ""
		}
	}
	return why
}

// site is a copy of a volume, or one host's directory.
type site struct {
	object.Node
	volume string
}

func among(sites []site, n object.Node) bool {
	return slices.ContainsFunc(sites, func(s site) bool { return s.ID == n.ID })
}

// describe returns "volume data is on host1 and host2".
func describe(sites []site) string {
	var hosts []string
	for _, s := range sites {
		hosts = append(hosts, s.Name())
	}
	slices.Sort(hosts)
	return volume.Describe(sites[0].volume) + " is on " + strings.Join(hosts, " and ")
}

// narrow limits the task to the hosts of one more volume.
func (v *Verdict) narrow(sites []site) {
	if v.sites == nil {
		v.sites = sites
		return
	}

	both := xslices.Filter(v.sites, func(s site) bool { return among(sites, s.Node) })
	if len(both) == 0 {
		v.Wait = fmt.Sprintf("%s, but %s; %s", describe(v.sites), describe(sites), v.reunionHint(v.sites[0], sites[0]))
		return
	}
	v.sites = both
}

// reunionHint says how to bring two parts of a replica's data to one host.
func (v *Verdict) reunionHint(first, second site) string {
	if path.IsAbs(first.volume) {
		return fmt.Sprintf("put its files on %s, and run `minictl service bind %s %[1]s`", second.Name(), v.replica)
	}
	return fmt.Sprintf("`minictl volume move %s %s` brings them together", second.volume, first.Name())
}

// Explain says why none of the hosts with the task's data takes it, given the scheduler's reason for each. It returns ""
// if the task is not limited to such hosts.
func (v *Verdict) Explain(refusal func(node string) string) string {
	if v.sites == nil {
		return ""
	}

	var texts []string
	hint := "`minictl volume move " + v.sites[0].volume + " HOST` moves it"
	if path.IsAbs(v.sites[0].volume) {
		hint = cmp.Or(v.moveHint, bindHint(v.replica))
	}
	for _, s := range v.sites {
		text := describe([]site{s})
		switch {
		case s.Status.State == "":
			text, hint = text+", which has left the cluster", cmp.Or(v.lossHint, bindHint(v.replica))
		case s.Status.State == swarm.NodeStateUnknown:
			text, hint = text+", whose daemon is down", "start that daemon"
		case s.Status.State != swarm.NodeStateReady:
			text, hint = text+", which is down", "if it is gone for good, "+cmp.Or(v.lossHint, bindHint(v.replica))
		case s.Spec.Availability == swarm.NodeAvailabilityDrain:
			text += ", which is drained"
		case s.Spec.Availability == swarm.NodeAvailabilityPause:
			text += ", which is paused"
		default:
			text += ": " + refusal(s.ID)
		}
		texts = append(texts, text)
	}
	return strings.Join(append(texts, hint), "; ")
}

// lossHint says what to do if a binding's data is lost: restore its newest copy, if a host that is up keeps one. A worker may have
// made its copy up, so that comes last.
func (tb *Table) lossHint(s *object.Service, b *object.Binding) string {
	if b.IsDirectory() {
		return tb.directoryHint(s, b)
	}
	isHostLost := b.Global == "" && tb.node(b).Status.State != swarm.NodeStateReady
	for _, worker := range []bool{false, true} {
		var newest object.Snapshot
		for _, n := range tb.given.Nodes {
			for _, k := range n.Snapshots {
				theirs := k.Volume == b.Volume && volume.Lineage(k.InstanceID) == volume.Lineage(b.ID)
				newer := k.Number > newest.Number || k.Number == newest.Number && k.Time.After(newest.Time)
				k.Host = n.Name()
				if theirs && n.Worker == worker && n.Status.State == swarm.NodeStateReady && newer {
					newest = k
				}
			}
		}

		if newest.Host != "" && isHostLost {
			return fmt.Sprintf("`minictl node evacuate %s` goes back to its copy of %s", b.Host, newest.Time.UTC().Format(time.RFC3339))
		}
		if newest.Host != "" {
			return fmt.Sprintf("`minictl volume restore %s --from %s` goes back to its copy of %s",
				b.Volume, newest.Host, newest.Time.UTC().Format(time.RFC3339))
		}
	}
	if isHostLost {
		return "`minictl node evacuate " + b.Host + "` offers to start it empty, since no host that is up has a copy"
	}
	return bindHint(b.Replica)
}

func bindHint(r object.Replica) string {
	name := r.String()
	if r.Global != "" {
		name = r.Service
	}
	return "`minictl service bind " + name + " HOST` runs the replica on that host's copy, or with --empty on a new one"
}

// meets leaves platforms out: data on a host of the wrong processor is still the replica's, which waits rather than start empty.
func meets(spec swarm.TaskSpec, n object.Node) bool {
	return spec.Placement == nil || schedule.Meets(spec.Placement.Constraints, n)
}
