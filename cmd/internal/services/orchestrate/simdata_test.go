package orchestrate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// The hosts of a sim have volumes. Unlike real hosts they refuse nothing, so that the planner alone has to be right.

func mounting(all ...mount.Mount) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = all }
}

func volumes(names ...string) func(*swarm.ServiceSpec) {
	var all []mount.Mount
	for _, name := range names {
		all = append(all, mount.Mount{Type: mount.TypeVolume, Source: name})
	}
	return mounting(all...)
}

var (
	directory = mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db"})
	nfs       = mounting(mount.Mount{Type: mount.TypeVolume, Source: "nfs", VolumeOptions: &mount.VolumeOptions{
		DriverConfig: &mount.Driver{Options: map[string]string{"type": "nfs", "device": ":/db"}},
	}})
)

func (w *sim) nodeOf(t *object.Task) *object.Node {
	return &w.nodes[slices.IndexFunc(w.nodes, func(n object.Node) bool { return n.ID == t.Node })]
}

// volume returns the identity of a host's volume, which it creates if there is none.
func (w *sim) volume(n *object.Node, name string) string {
	c, exists := n.Volume(name)
	if !exists {
		w.volumes++
		c = volume.Instance{Name: name, ID: fmt.Sprint("vol", w.volumes)}
		n.Volumes = append(n.Volumes, c)
	}
	return c.ID
}

func (w *sim) prepare(t *object.Task) {
	for _, name := range volumebinding.Local(t, *w.nodeOf(t)) {
		w.volume(w.nodeOf(t), name)
	}
}

func (w *sim) alive(t *object.Task) bool {
	state := w.hosts[t.ID].State
	return state == swarm.TaskStateStarting || state == swarm.TaskStateRunning
}

// starts checks that a replica with local volumes has the data that it had before, and has it to itself unless it starts first.
func (w *sim) starts(t *object.Task) {
	if s := w.services[t.Name]; s != nil && volumebinding.HasDisposableData(&s.Spec) {
		return
	}

	for _, name := range volumebinding.Local(t, *w.nodeOf(t)) {
		c, _ := w.nodeOf(t).Volume(name)
		key := t.Name + "." + t.Place() + "/" + name
		if had, ok := w.data[key]; ok && had != c.ID || c.MovedTo != "" || t.Volumes[name] != c.ID {
			w.Fatalf("%s starts on %+v, had %s, and was told %v\n%s", t.ID, c, had, t.Volumes, w)
		}
		w.data[key] = c.ID

		for _, o := range w.tasks {
			restartsBesideSuccessor := o.SharesStorage() && o.Replaces == t.ID // after a crash during the overlap that the user has asked for
			mayOverlap := (t.SharesStorage() || restartsBesideSuccessor) && o.Service == t.Service && o.Node == t.Node
			if o.Name == t.Name && o.Place() == t.Place() && w.alive(o) && !o.Lost && !mayOverlap {
				w.Fatalf("%s starts beside %s\n%s", t.ID, o.ID, w)
			}
		}
	}
}

// move does to the store and the hosts' reports what `volume move` does, except that it leaves the rebinding to the leader.
func (w *sim) move(name string, from, to *object.Node) {
	w.holds = []*object.Hold{{Volume: name, Node: from.ID, Why: "volume " + name + " is moving"}}
	uses := func(t *object.Task) bool {
		return t.Node == from.ID && w.alive(t) && slices.Contains(volumebinding.Local(t, *from), name)
	}
	for w.plan(); slices.ContainsFunc(w.sorted(), uses); {
		w.step()
	}

	named := func(c volume.Instance) bool { return c.Name == name }
	i := slices.IndexFunc(from.Volumes, named)
	to.Volumes = append(slices.DeleteFunc(to.Volumes, named), from.Volumes[i])
	from.Volumes[i].MovedTo, w.holds = to.Name(), nil
}

// redeploy removes a service and creates it again at once.
func (w *sim) redeploy(name string) {
	w.ids++
	w.services[name] = &object.Service{ID: fmt.Sprint(name, "-", w.ids), Created: w.now, Version: 1, Spec: w.services[name].Spec}
}

// rebind does what `service bind` does.
func (w *sim) rebind(name string, slot, node int, empty bool) error {
	s := w.state()
	table := volumebinding.New(volumebinding.State{Services: s.Services, Nodes: s.Nodes, Bindings: s.Bindings, Holds: s.Holds, Now: s.Now})
	if _, err := table.Rebind(w.services[name], slot, *w.node(node), empty); err != nil {
		return err
	}

	put, drop := table.Changes()
	w.apply(Changes{Bind: put, Unbind: drop})
	clear(w.data)
	return nil
}

// anonymousVolumes returns what a task reports. A new volume is named after the task.
func anonymousVolumes(t *object.Task) (names map[string]string) {
	for _, target := range volumebinding.AnonymousTargetsOf(t, nil) {
		names = map[string]string{target: cmp.Or(t.Inherits.Volumes[target], t.ID)}
	}
	return names
}
