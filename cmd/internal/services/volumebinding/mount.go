package volumebinding

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// AnywhereLabel on a service says that its data does not matter, or is the same on all hosts: its replicas are not bound.
const AnywhereLabel = anywhereKey + "=" + anywhereValue

const anywhereKey, anywhereValue = "io.minictl.volumes", "anywhere"

// HasDisposableData reports whether the service has AnywhereLabel.
func HasDisposableData(s *swarm.ServiceSpec) bool { return s.Labels[anywhereKey] == anywhereValue }

// Single reports whether the service runs one task at a time at most.
func Single(s *swarm.ServiceSpec) bool {
	switch m := s.Mode; {
	case m.Replicated != nil:
		return m.Replicated.Replicas == nil || *m.Replicated.Replicas <= 1
	case m.ReplicatedJob != nil:
		return concurrency(m.ReplicatedJob) == 1
	}
	return false
}

// SharesOneCopy reports whether all replicas of a service must see the same files. Those of a compose file do, as on one machine,
// unless the file spreads them. Constraints only narrow the choice of their host.
func SharesOneCopy(s *object.Service) bool {
	if Single(&s.Spec) {
		return true
	}
	placement := cmp.Or(s.Spec.TaskTemplate.Placement, &swarm.Placement{})
	takesHostPort := slices.ContainsFunc(cmp.Or(s.Spec.EndpointSpec, &swarm.EndpointSpec{}).Ports, func(p swarm.PortConfig) bool {
		return p.PublishMode == swarm.PortConfigPublishModeHost && p.PublishedPort != 0
	})
	isSpread := len(placement.Preferences) > 0 || placement.MaxReplicas > 0 || takesHostPort
	return s.Rules().SharesVolumes && s.Spec.Mode.Replicated != nil && !isSpread
}

func concurrency(j *swarm.ReplicatedJob) int {
	if j.MaxConcurrent == nil {
		return 1
	}
	return max(1, int(*j.MaxConcurrent))
}

// ReplicaOf returns the replica that a task of s stands for. A job has as many as it runs tasks at once.
func ReplicaOf(s *object.Service, t *object.Task) object.Replica {
	r := object.Replica{Service: s.Spec.Name}
	switch m := s.Spec.Mode; {
	case m.Global != nil, m.GlobalJob != nil:
		r.Global = t.Host()
	case m.ReplicatedJob != nil:
		r.Slot = t.Slot%concurrency(m.ReplicatedJob) + 1
	default:
		r.Slot = t.Slot
	}
	return r
}

// Example returns a task as s would have it for the replica in a slot.
func Example(s *object.Service, slot int) *object.Task {
	if s.Spec.Mode.ReplicatedJob != nil {
		slot = max(0, slot-1) // the slots of a job's tasks count from 0
	}
	return &object.Task{Service: s.ID, Name: s.Spec.Name, Labels: s.Spec.Labels, Spec: s.Spec.TaskTemplate, Options: s.Options, Slot: slot}
}

// Writable returns the mounts through which a task writes data that outlives it.
func Writable(t *object.Task) []mount.Mount {
	return xslices.Filter(t.Mounts(), func(m mount.Mount) bool {
		switch {
		case m.ReadOnly:
			return false
		case m.Type == mount.TypeVolume:
			return m.Source != "" && (!portable(m) || volume.Shared(options(m)))
		}
		return m.Type == mount.TypeBind && !container.Plumbing(m.Source)
	})
}

// PerSlot reports whether each replica writes to a place of its own.
func PerSlot(t *object.Task) bool {
	return slices.ContainsFunc(Writable(t), func(m mount.Mount) bool { return varies(m, t, nextSlot) })
}

// KeepsAddresses reports whether a task of s has data of its own on n, and never runs beside its predecessor. Such data often holds
// the addresses of a cluster's members.
func KeepsAddresses(s *object.Service, t *object.Task, n object.Node) bool {
	return writesLastingData(s, t) && !AsksStartFirst(s) && !t.SharesStorage() && hasDataToItself(s, t, n)
}

// KeepsHostname reports whether a task of s belongs to a compose replica with data of its own on n, and nothing else decides its host
// name. Programs such as RabbitMQ find their data by that name. Replicas that share their data are left out, because the successor of
// one whose host is cut off starts beside it.
func KeepsHostname(s *object.Service, t *object.Task, n object.Node) bool {
	if !t.Rules().OwnNames || !writesLastingData(s, t) || t.IsHostnameGiven() {
		return false
	}
	return s.Spec.Mode.Global != nil || hasDataToItself(s, t, n)
}

// writesLastingData reports whether a task is a sole writer of data that its successors need.
func writesLastingData(s *object.Service, t *object.Task) bool {
	return t.SoleWriter && t.Iteration == nil && !HasDisposableData(&s.Spec) && len(Writable(t)) > 0
}

func hasDataToItself(s *object.Service, t *object.Task, n object.Node) bool {
	return Single(&s.Spec) || PerSlot(t) || len(Local(t, n)) > 0
}

// AsksStartFirst reports whether a compose file wants a replica to run beside its predecessor, and nothing but storage is in the way.
func AsksStartFirst(s *object.Service) bool {
	isStartFirst := s.Spec.UpdateConfig != nil && s.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
	return isStartFirst && s.Rules().AdaptsOrder && !s.Options.Exclusive
}

func nextSlot(t *object.Task) { t.Slot++ }
func nextTask(t *object.Task) { t.ID += "x" }

// MountsHostPath reports whether a task depends on files that may differ from host to host.
func MountsHostPath(t *object.Task) bool {
	return slices.ContainsFunc(t.Mounts(), func(m mount.Mount) bool { return m.Type == mount.TypeBind && !container.Plumbing(m.Source) })
}

// Local returns the names of the volumes that the task keeps on n's disks if it runs there.
func Local(t *object.Task, n object.Node) (names []string) {
	for _, m := range named(t) {
		if local(m, t, n) {
			names = append(names, expand(m, t, n))
		}
	}
	return names
}

// bindable returns what a task is bound to if it runs on n: its local volumes and its directories.
func bindable(t *object.Task, n object.Node) []string {
	return append(Local(t, n), Directories(t, n)...)
}

// isBindable reports whether bindable has a name. It looks up only that volume, because a task may mount hundreds.
func isBindable(t *object.Task, n object.Node, name string) bool {
	isLocal := func(m mount.Mount) bool { return expand(m, t, n) == name && local(m, t, n) }
	return slices.ContainsFunc(named(t), isLocal) || slices.Contains(Directories(t, n), name)
}

// mayBind reports whether a task has any mount that could tie it to a host.
func mayBind(t *object.Task) bool { return len(named(t)) > 0 || len(directoryMounts(t)) > 0 }

// Remote returns the names of the volumes on a server that the task writes to if it runs on n.
func Remote(t *object.Task, n object.Node) (names []string) {
	for _, m := range Writable(t) {
		if m.Type == mount.TypeVolume && !local(m, t, n) {
			names = append(names, expand(m, t, n))
		}
	}
	return names
}

// local goes by the volume that n has, if any. As in docker, a mount's options apply only to a new volume.
func local(m mount.Mount, t *object.Task, n object.Node) bool {
	if c, ok := n.Volume(expand(m, t, n)); ok {
		return !c.Portable
	}
	return !portable(m)
}

func portable(m mount.Mount) bool { return volume.Portable(options(m)) }

func options(m mount.Mount) map[string]string { return driver(m).Options }

func driver(m mount.Mount) mount.Driver {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return mount.Driver{}
	}
	return *m.VolumeOptions.DriverConfig
}

// named returns the mounts of the local driver's volumes that the task's successor would use too.
func named(t *object.Task) []mount.Mount {
	return xslices.Filter(t.Mounts(), func(m mount.Mount) bool {
		d := driver(m).Name
		return m.Type == mount.TypeVolume && m.Source != "" && (d == "" || d == volume.Driver) && !varies(m, t, nextTask)
	})
}

// varies reports whether a change to the task changes the volume's name.
func varies(m mount.Mount, t *object.Task, change func(*object.Task)) bool {
	if !templated(m) {
		return false
	}
	other := *t
	change(&other)
	return expand(m, t, object.Node{}) != expand(m, &other, object.Node{})
}

func templated(m mount.Mount) bool { return strings.Contains(m.Source, "{{") }

// expand returns a name such as data-{{.Task.Slot}} as it reads on n. The API refuses templates that fail.
func expand(m mount.Mount, t *object.Task, n object.Node) string {
	if !templated(m) {
		return m.Source
	}
	there := *t
	there.Node = n.ID
	if name := strings.ReplaceAll(m.Source, "{{.Task.Slot}}", there.Place()); !strings.Contains(name, "{{") {
		return name // the usual case, and every plan asks for every task
	}

	p := n.Description.Platform
	name, err := template.New(&there, n.Description.Hostname, template.Platform{Architecture: object.Machine(p.Architecture), OS: p.OS}).
		Expand(m.Source)
	if err != nil {
		return m.Source
	}
	return name
}
