package schedule

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/template"
)

// A task that keeps data in a named volume of its host goes back to the host that has the volume, and waits while that
// cannot take it: on another host it would find an empty one. The service's label io.minictl.volumes=anywhere says otherwise.
const (
	volumesLabel = "io.minictl.volumes"
	anywhere     = "anywhere"
)

// homes are the hosts that have the task's data and no other replica that uses it; none: any host will do.
func (s *Scheduler) homes(t *object.Task) []*host {
	if !KeepsData(t) {
		return nil
	}

	var homes []*host
	most := 0
	for _, h := range s.hosts {
		held := len(h.holds(t))
		if held == 0 || held < most || h.shared(t) {
			continue
		}
		if held > most {
			homes, most = nil, held
		}
		homes = append(homes, h)
	}
	return homes
}

// KeepsData reports whether the task has a volume that it would miss on another host.
func KeepsData(t *object.Task) bool {
	return t.Labels[volumesLabel] != anywhere && len(volumes(t, object.Node{})) > 0
}

// holds are the task's volumes that the host has.
func (h *host) holds(t *object.Task) []string {
	return slices.DeleteFunc(volumes(t, h.Node), func(name string) bool { return !slices.Contains(h.Volumes, name) })
}

// shared reports whether another task of the service uses one of t's volumes on the host. One on a host that is down does
// not count: t may be there to take its place.
func (h *host) shared(t *object.Task) bool {
	if h.Status.State == swarm.NodeStateDown {
		return false
	}
	mine := volumes(t, h.Node)
	for _, o := range h.tasks {
		if o.ID == t.ID || o.Service != t.Service || !o.Wanted() || o.Ended() {
			continue
		}
		if slices.ContainsFunc(volumes(o, h.Node), func(name string) bool { return slices.Contains(mine, name) }) {
			return true
		}
	}
	return false
}

// elsewhere says where the task's data is, and why it cannot go there.
func elsewhere(t *object.Task, homes []*host) string {
	var texts []string
	for _, h := range homes {
		where := "volume " + strings.Join(h.holds(t), ", ") + " is on " + cmp.Or(h.Description.Hostname, h.ID)
		switch {
		case h.Status.State != swarm.NodeStateReady:
			where += ", which is down"
		case h.Spec.Availability == swarm.NodeAvailabilityDrain:
			where += ", which is drained"
		case h.Spec.Availability == swarm.NodeAvailabilityPause:
			where += ", which is paused"
		default:
			where += ": " + h.refuses(t).text(1)
		}
		texts = append(texts, where)
	}
	return strings.Join(texts, "; ") + "; service label " + volumesLabel + "=" + anywhere + " starts it elsewhere, without that data"
}

// volumes are the names of the volumes, as the node has them, that keep the task's data on it.
func volumes(t *object.Task, n object.Node) []string {
	if t.Spec.ContainerSpec == nil {
		return nil
	}
	var names []string
	for _, m := range t.Spec.ContainerSpec.Mounts {
		if m.Type == mount.TypeVolume && m.Source != "" && local(m) && !remote(m) {
			names = append(names, expand(m.Source, t, n))
		}
	}
	return names
}

// remote reports whether a volume of the local driver has its content on another machine, or in memory.
func remote(m mount.Mount) bool {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return false
	}
	o := m.VolumeOptions.DriverConfig.Options
	return o["type"] == "tmpfs" ||
		strings.Contains(o["o"], "addr=") || strings.HasPrefix(o["device"], "//") || strings.Contains(o["device"], ":")
}

// expand fills in a name such as data-{{.Task.Slot}} as the node would. One that cannot be is taken as it is.
func expand(name string, t *object.Task, n object.Node) string {
	there := *t
	there.Node = n.ID
	p := n.Description.Platform
	out, err := template.New(&there, n.Description.Hostname, template.Platform{Architecture: p.Architecture, OS: p.OS}).Expand(name)
	if err != nil {
		return name
	}
	return out
}
