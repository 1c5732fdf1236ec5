package volumes

import (
	"errors"
	"io/fs"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/volume"
)

// Restore reads the volumes' records, and finds their users among the containers.
func (v *Volumes) Restore(containers []state.Container) error {
	if err := v.finishArrivals(); err != nil {
		return err
	}
	if err := state.Each(v.cfg.State, state.Volumes, func(r volume.Volume) { v.byName[r.Name] = newEntry(r) }); err != nil {
		return err
	}

	for _, c := range containers {
		for _, m := range mountsOf(&c.Spec) {
			e := v.byName[m.Name]
			if e == nil {
				v.cfg.Log.Error("a container's volume has no record", "container", c.Spec.ID, "volume", m.Name)
				continue
			}
			e.users[c.Spec.ID] = true
			if c.Status.Running() {
				e.mounted[c.Spec.ID] = true
			}
		}
	}
	return nil
}

// Sweep finishes what an earlier daemon left unfinished. exists reports whether there is a container of that ID.
func (v *Volumes) Sweep(exists func(container string) bool) {
	for _, e := range v.all() {
		e.op.Lock()
		err := v.sweep(e, exists)
		e.op.Unlock()
		if err != nil {
			v.cfg.Log.Error("restore volume", "volume", e.Name, "err", err)
		}
	}
}

// sweep brings one volume in line with its record. e.op must be held.
func (v *Volumes) sweep(e *entry, exists func(container string) bool) error {
	// Removing a container clears For. If For names a missing container, its creation was interrupted.
	if r := e.record(); r.Removing || r.For != "" && !exists(r.For) {
		if err := v.remove(e); !errdefs.IsConflict(err) {
			return err
		}
	}

	// Whatever was meant to go has gone, so no later start may take this volume for a leftover.
	if r := e.record(); r.Removing || r.For != "" {
		if err := v.update(e, func(r *volume.Volume) { r.Removing, r.For = false, "" }); err != nil {
			return err
		}
	}

	if err := v.ensure(e); err != nil {
		return err
	}
	return v.unmountUnused(e)
}

// checkPresent fails the use that finds a volume's directory gone, and recreates that as other data. e.op must be held.
func (v *Volumes) checkPresent(e *entry) error {
	if !v.local.Missing(e.Name) {
		return nil
	}

	defer v.publish(e.Name, events.ActionUpdate, nil)
	if err := v.ensure(e); err != nil || len(e.record().Options) > 0 {
		return err
	}
	return apierror.Conflict("the directory of volume %s was missing, and is now empty: restore it with minictl volume import %[1]s", e.Name)
}

// ensure gives a volume its directory, and the identity that goes with it. e.op must be held.
func (v *Volumes) ensure(e *entry) error {
	// An empty directory is not the data that a replica is bound to. With options, it is only a mount point.
	if r := *e.record(); len(r.Options) == 0 {
		var err error
		r.Substitute, err = v.local.Substitute(e.Name)
		e.stored.Store(&r)
		if err != nil {
			return err
		}
	}

	made, err := v.local.Ensure(e.Name)
	if made {
		v.cfg.Log.Warn("a volume's directory was missing; recreated it empty", "volume", e.Name)
	}
	if err := errors.Join(err, v.local.RemoveStaging(e.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
