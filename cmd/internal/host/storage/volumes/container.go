package volumes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// mountsOf returns the container's mounts that are volumes.
func mountsOf(s *container.Spec) []container.Mount {
	return slices.DeleteFunc(slices.Clone(s.Mounts), func(m container.Mount) bool { return m.Type != mount.TypeVolume })
}

// Take registers a new container as a user of its volumes, creating those that do not exist.
func (v *Volumes) Take(s *container.Spec, u *undo.Steps) error {
	for _, m := range mountsOf(s) {
		want := volume.Volume{Name: m.Name, Created: time.Now().UTC(), Labels: m.Labels, Options: m.Options}
		if m.Anonymous {
			want.Labels = anonymousLabels(m.Labels)
		}
		want.For = s.ID

		e, made, err := v.obtain(want, s.ID)
		if err != nil {
			return err
		}
		u.Add(func(context.Context) {
			v.release(e, s.ID)
			if made && e.record().For == s.ID {
				v.discard(e, v.unmake)
				v.clearCreator(e, s.ID) // in case it stays
			}
		})
	}
	return nil
}

// Drop unregisters a removed container from its volumes. With st.RemoveVolumes, it removes the container's anonymous
// volumes that have no other user. Otherwise it removes those of a task that hold no data, or that come from a crash loop.
func (v *Volumes) Drop(s *container.Spec, st container.Status) {
	for _, m := range mountsOf(s) {
		e := v.find(m.Name)
		if e == nil {
			continue
		}
		v.release(e, s.ID)

		switch service := serviceOf(s); {
		case m.Anonymous && (st.RemoveVolumes || crashed(s, st) && v.crashes(service, m.Target) >= keptCrashes):
			v.discard(e, v.remove)
		case m.Anonymous && service != "":
			v.discard(e, v.tidy)
			v.label(e, service, m.Target, crashed(s, st))
		}
		v.clearCreator(e, s.ID)
	}
}

func (v *Volumes) release(e *entry, user string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(e.users, user)
	delete(e.mounted, user)
}

// discard removes a volume in one of the ways, unless that refuses.
func (v *Volumes) discard(e *entry, remove func(*entry) error) {
	e.op.Lock()
	defer e.op.Unlock()
	if err := remove(e); err != nil && !errdefs.IsConflict(err) && !errdefs.IsNotFound(err) {
		v.cfg.Log.Error("remove volume", "volume", e.Name, "err", err)
	}
}

// clearCreator clears a volume's For field, so that Sweep keeps the volume after that container is gone.
func (v *Volumes) clearCreator(e *entry, container string) {
	e.op.Lock()
	defer e.op.Unlock()
	if container == "" || e.record().For != container {
		return
	}

	if err := v.keep(e); err != nil {
		v.cfg.Log.Error("keep a volume without its first container", "volume", e.Name, "err", err)
	}
}

// keep makes a volume independent of the container that it was created for. e.op must be held.
func (v *Volumes) keep(e *entry) error {
	if e.gone || e.record().For == "" {
		return nil
	}
	return v.update(e, func(r *volume.Volume) { r.For = "" })
}

// Fill populates a new container's empty volumes from its image.
func (v *Volumes) Fill(ctx context.Context, s *container.Spec) error {
	// Check first, because mounting the container's root is expensive.
	empty := slices.DeleteFunc(mountsOf(s), func(m container.Mount) bool { return m.NoCopy || !v.fillable(m.Name) })
	if len(empty) == 0 {
		return nil
	}
	return v.cfg.RootFS(ctx, s.ID, func(root string) error {
		for _, m := range empty {
			if err := v.fill(ctx, root, m); err != nil {
				return err
			}
		}
		return nil
	})
}

func (v *Volumes) fillable(name string) bool {
	e := v.find(name)
	if e == nil || !e.record().Fillable() {
		return false
	}
	if len(e.record().Options) > 0 {
		return true // it must be mounted to find out
	}

	var empty bool
	err := v.guard.Do(v.Path(name), func() (err error) { empty, err = v.local.Empty(name); return err })
	return err != nil || empty
}

func (v *Volumes) fill(ctx context.Context, root string, m container.Mount) error {
	e := v.find(m.Name)
	if e == nil {
		return notFound(m.Name)
	}
	if err := v.reach(e); err != nil {
		return err
	}

	e.op.Lock()
	defer e.op.Unlock()
	if v.admit(e, false) != nil {
		return nil // the container's start says why
	}
	if err := v.checkPresent(e); err != nil {
		return err
	}

	v.local.Renew(e.record())
	if err := v.attach(e, ""); err != nil {
		return err
	}
	err := v.local.Fill(ctx, e.record(), root, m.Target)
	return errors.Join(err, v.unmountUnused(e))
}
