package volumes

import (
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/volume"
)

// Restore reads the volumes' records, and finds their users among the containers.
func (v *Volumes) Restore(containers []state.Container) error {
	if err := v.Arrivals.finishArrivals(); err != nil {
		return err
	}
	if err := v.table.load(); err != nil {
		return err
	}

	v.FileSystems.mountFileSystems()
	for _, c := range containers {
		if c.Status.Running() {
			v.Runs.restoreRun(c)
		}

		for _, m := range mountsOf(&c.Spec) {
			if v.table.restoreUser(m.Name, c.Spec.ID, c.Status.Running()) {
				continue
			}
			if !c.Spec.HostConfig.AutoRemove || c.Status.Running() { // else the container's record has outlived it
				v.log.Error("a container's volume has no record", "container", c.Spec.ID, "volume", m.Name)
			}
		}
	}
	return nil
}

// Sweep finishes what an earlier daemon left unfinished. exists reports whether there is a container of that ID.
func (v *Volumes) Sweep(exists func(container string) bool) {
	var dirs []string
	for _, e := range v.table.all() {
		dirs = append(dirs, v.Storage.Path(e.Name))
	}
	v.Storage.checkAll(dirs)

	for _, e := range v.table.all() {
		e.op.Lock()
		err := v.sweep(e, exists)
		e.op.Unlock()
		if err != nil {
			v.log.Error("restore volume", "volume", e.Name, "err", err)
		}
	}

	v.Inventory.survey() // it marks the devices of an earlier release
}

// sweep brings one volume in line with its record. e.op must be held.
func (v *Volumes) sweep(e *entry, exists func(container string) bool) error {
	// Removing a container clears For. If For names a missing container, its creation was interrupted.
	if r := e.record(); r.Removing || r.For != "" && !exists(r.For) {
		remove := v.Lifecycle.tidy
		if r.Removing {
			remove = v.Lifecycle.remove
		}
		if err := remove(e); !errdefs.IsConflict(err) {
			return err
		}
	}

	// Whatever was meant to go has gone, so no later start may take this volume for a leftover.
	if r := e.record(); r.Removing || r.For != "" {
		if err := v.table.update(e, func(r *volume.Volume) { r.Removing, r.For = false, "" }); err != nil {
			return err
		}
	}

	if err := v.Mounter.unmountUnused(e); err != nil {
		return err
	}
	if err := v.guard.Check(v.Storage.Path(e.Name)); err != nil {
		return err
	}
	return v.Mounter.ensure(e)
}
