package volumes

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// run is a container from the beginning of its start until its process has ended.
type run struct {
	spec  container.Spec
	terms volume.MountRequirements
}

// Admit begins a container's run, unless a predecessor still writes to its storage: that is a *volume.BusyError. Unmount ends it.
func (v *Volumes) Admit(s *container.Spec, terms volume.MountRequirements) error {
	r := &run{*s, terms}

	// Of two that start at once, the second sees the first.
	v.mu.Lock()
	others := slices.Collect(maps.Values(v.runs))
	v.runs[s.ID] = r
	v.mu.Unlock()

	slices.SortFunc(others, func(a, b *run) int { return strings.Compare(a.spec.Name, b.spec.Name) }) // so that the reason stays
	for _, other := range others {
		if err := v.collision(r, &other.spec); err != nil {
			v.dismiss(s.ID)
			return err
		}
	}
	return nil
}

// running returns the runs by container.
func (v *Volumes) running() map[string]*run {
	v.mu.Lock()
	defer v.mu.Unlock()
	return maps.Clone(v.runs)
}

func (v *Volumes) dismiss(container string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.runs, container)
}

// required returns the identity that a container's run asks of a volume, or "".
func (v *Volumes) required(container, name string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if r := v.runs[container]; r != nil {
		return r.terms.Identities[name]
	}
	return ""
}

// collision returns an error if r must not start while another container runs. It looks at the disks only for a predecessor.
func (v *Volumes) collision(r *run, other *container.Spec) error {
	for _, own := range writable(&r.spec) {
		for _, theirs := range writable(other) {
			w := volume.Writer{ID: other.ID, Name: other.Name, Labels: other.Config.Labels, Source: cmp.Or(theirs.Name, theirs.Source)}
			if why := r.yields(other, w, own.Target == theirs.Target); why != "" && v.place(own).Overlaps(v.place(theirs)) {
				return &volume.BusyError{Writer: w, Why: why}
			}
		}
	}
	return nil
}

// yields says why r may not share storage with a writer, or returns "" if they do so on purpose.
func (r *run) yields(other *container.Spec, w volume.Writer, sameTarget bool) string {
	switch replica := replicaOf(&r.spec); {
	case other.ID == r.spec.ID:
	case r.terms.Leaving != nil && r.terms.Leaving(w):
		return "has to stop first"
	case replica != "" && replica == replicaOf(other) && !r.terms.Overlaps:
		return "is the same replica"
	case replaces(&r.spec, other, sameTarget):
		return "docker compose has started it for the same service: stop it with docker compose down, or with minictl rm -f " + other.Name
	case replaces(other, &r.spec, sameTarget):
		return "is a replica of the same service: first run minictl service rm " + other.Config.Labels[object.LabelServiceName]
	}
	return ""
}

// replicaOf returns db.1. for a container of that replica, and "" for one outside services.
func replicaOf(s *container.Spec) string {
	labels := s.Config.Labels
	if !object.IsTaskContainer(s.Name, labels) {
		return ""
	}
	return strings.TrimSuffix(labels[object.LabelTaskName], labels[object.LabelTaskID])
}

// replaces reports whether a replica takes the place of a container of docker compose. The service or the project may have got
// another name on the way.
func replaces(replica, composed *container.Spec, sameTarget bool) bool {
	a, b := replica.Config, composed.Config
	if b.Labels[api.LabelComposeHash] == "" || b.Labels[api.LabelComposeOneOff] == "True" || replicaOf(replica) == "" || replicaOf(composed) != "" {
		return false
	}

	stack := cmp.Or(a.Labels[api.LabelStack], a.Labels[api.LabelComposeProject])
	service := strings.TrimPrefix(a.Labels[object.LabelServiceName], stack+"_")
	sameService := slices.Contains([]string{service, a.Labels[api.LabelComposeService]}, b.Labels[api.LabelComposeService])
	sameProject := stack == b.Labels[api.LabelComposeProject]
	if sameService && sameProject {
		return true
	}

	// Many images have the command /init, and many projects a service app.
	sameImage := image.Repository(a.Image) == image.Repository(b.Image)
	sameProgram := slices.Equal(slices.Concat(a.Entrypoint, a.Cmd), slices.Concat(b.Entrypoint, b.Cmd))
	return sameImage && (sameService || sameProgram) && (sameProject || sameTarget)
}

// writable returns the mounts through which a container writes data.
func writable(s *container.Spec) []container.Mount {
	return slices.DeleteFunc(slices.Clone(s.Mounts), func(m container.Mount) bool {
		return m.ReadOnly || m.Type == mount.TypeBind && container.Plumbing(m.Source)
	})
}

func (v *Volumes) place(m container.Mount) volume.Place {
	if m.Type == mount.TypeBind {
		return volume.PlaceOf(&v.guard, m.Source)
	}
	if e := v.find(m.Name); e != nil {
		return v.local.Place(&v.guard, e.record(), m.Subpath)
	}
	return nil
}
