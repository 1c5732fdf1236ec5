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

// A task with a local named volume returns to the host that has the volume, and waits for that host if necessary.
// Elsewhere it would get an empty volume. The service label io.minictl.volumes=anywhere disables this.
const (
	volumesLabel = "io.minictl.volumes"
	anywhere     = "anywhere"
)

// dataHosts returns the hosts that have the task's data and no other replica using it. If there are none, any host will
// do.
func (s *Scheduler) dataHosts(t *object.Task) []*host {
	if !KeepsData(t) {
		return nil
	}

	var dataHosts []*host
	most := 0
	for _, h := range s.hosts {
		held := len(h.holds(t))
		if held == 0 || held < most || h.shared(t) {
			continue
		}
		if held > most {
			dataHosts, most = nil, held
		}
		dataHosts = append(dataHosts, h)
	}
	return dataHosts
}

// KeepsData reports whether the task is tied to a host by a volume.
func KeepsData(t *object.Task) bool {
	return t.Labels[volumesLabel] != anywhere && len(volumes(t, object.Node{})) > 0
}

// holds returns the task's volumes that exist on the host.
func (h *host) holds(t *object.Task) []string {
	return slices.DeleteFunc(volumes(t, h.Node), func(name string) bool { return !slices.Contains(h.Volumes, name) })
}

// shared reports whether another task of the service uses one of t's volumes on the host. Tasks on a down host do not
// count, since t may be their replacement.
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

// explainDataHosts describes where the task's data is, and why the task cannot run there.
func explainDataHosts(t *object.Task, dataHosts []*host) string {
	var texts []string
	for _, h := range dataHosts {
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

// volumes returns the names of the task's local volumes, as expanded on node n.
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

// expand expands a name such as data-{{.Task.Slot}} for a node. On error it returns the name unchanged.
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
