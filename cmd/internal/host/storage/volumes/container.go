package volumes

import (
	"context"
	"errors"
	"slices"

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
func (l *Lifecycle) Take(s *container.Spec, u *undo.Steps) error {
	for _, m := range mountsOf(s) {
		want := volume.New(m.Name, m.Labels, m.Options)
		if m.Anonymous {
			want.Labels = anonymousLabels(want.Labels)
		}
		want.For = s.ID

		e, made, err := l.obtain(want, s.ID)
		if err != nil {
			return err
		}
		u.Add(func(context.Context) {
			l.table.release(e, s.ID)
			if made && e.record().For == s.ID {
				l.discard(e, l.unmake)
				l.clearCreator(e, s.ID) // in case it stays
			}
		})
	}
	return nil
}

// Drop unregisters a removed container from its volumes. With st.RemoveVolumes, it removes the container's anonymous
// volumes that have no other user. Otherwise it removes those of a task that hold no data, or that come from a crash loop.
func (l *Lifecycle) Drop(s *container.Spec, st container.Status) {
	for _, m := range mountsOf(s) {
		e := l.table.find(m.Name)
		if e == nil {
			continue
		}
		l.table.release(e, s.ID)

		isOnlyUser := e.record().For == s.ID // otherwise it may have the data of a task that worked
		switch service := serviceOf(s); {
		case m.Anonymous && (st.RemoveVolumes || isOnlyUser && crashed(s, st) && l.crashes(service, m.Target) >= keptCrashes):
			l.discard(e, l.remove)
		case m.Anonymous && service != "":
			l.discard(e, l.tidy)
			l.label(e, service, m.Target, crashed(s, st))
		}
		l.clearCreator(e, s.ID)
	}
}

// discard removes a volume in one of the ways, unless that refuses.
func (l *Lifecycle) discard(e *entry, remove func(*entry) error) {
	e.op.Lock()
	defer e.op.Unlock()
	if err := remove(e); err != nil && !errdefs.IsConflict(err) && !errdefs.IsNotFound(err) {
		l.log.Error("remove volume", "volume", e.Name, "err", err)
	}
}

// clearCreator clears a volume's For field, so that Sweep keeps the volume after that container is gone.
func (l *Lifecycle) clearCreator(e *entry, container string) {
	e.op.Lock()
	defer e.op.Unlock()
	if container == "" || e.record().For != container {
		return
	}

	if err := l.table.keep(e); err != nil {
		l.log.Error("keep a volume without its first container", "volume", e.Name, "err", err)
	}
}

// Fill populates a new container's empty volumes from its image.
func (mt *Mounter) Fill(ctx context.Context, s *container.Spec) error {
	// Check first, because mounting the container's root is expensive.
	empty := slices.DeleteFunc(mountsOf(s), func(m container.Mount) bool { return m.NoCopy || !mt.fillable(m.Name) })
	if len(empty) == 0 {
		return nil
	}
	return mt.rootFS(ctx, s.ID, func(root string) error {
		for _, m := range empty {
			if err := mt.fill(ctx, root, m); err != nil {
				return err
			}
		}
		return nil
	})
}

func (mt *Mounter) fillable(name string) bool {
	e := mt.table.find(name)
	if e == nil || !e.record().Fillable() {
		return false
	}
	if len(e.record().Options) > 0 {
		return true // it must be mounted to find out
	}

	var empty bool
	err := mt.guard.Do(mt.storage.Path(name), func() (err error) { empty, err = mt.local.Empty(name); return err })
	return err != nil || empty
}

func (mt *Mounter) fill(ctx context.Context, root string, m container.Mount) error {
	e := mt.table.find(m.Name)
	if e == nil {
		return notFound(m.Name)
	}
	if err := mt.storage.reach(e); err != nil {
		return err
	}

	e.op.Lock()
	defer e.op.Unlock()
	if mt.table.admit(e, false) != nil {
		return nil // the container's start says why
	}
	if err := mt.checkPresent(e); err != nil {
		return err
	}

	mt.local.Renew(e.record())
	if err := mt.attach(e, ""); err != nil {
		return err
	}
	err := mt.local.Fill(ctx, e.record(), root, m.Target)
	return errors.Join(err, mt.unmountUnused(e))
}
