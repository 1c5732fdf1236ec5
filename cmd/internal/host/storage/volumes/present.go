package volumes

import (
	"cmp"
	"errors"
	"io/fs"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// checkPresent fails the use that finds a volume's directory gone, and recreates that as other data. e.op must be held.
func (mt *Mounter) checkPresent(e *entry) error {
	if !mt.local.Missing(e.Name) {
		return nil
	}

	defer mt.table.publish(e.Name, events.ActionUpdate, nil)
	if err := mt.ensure(e); err != nil || len(e.record().Options) > 0 {
		return err
	}
	return apierror.Conflict("the directory of volume %s was missing, and is now empty: restore it with minictl volume import %[1]s", e.Name)
}

// attach mounts a volume, provided that its data is there and has the identity id, if one is given. e.op must be held.
func (mt *Mounter) attach(e *entry, id string) error {
	if err := mt.storage.createDirectory(e.record()); err != nil {
		return err
	}
	if err := mt.storage.mountOptions(e); err != nil {
		return err
	}
	if err := mt.recognise(e, id); err != nil {
		return errors.Join(err, mt.unmountUnused(e))
	}
	return nil
}

// recognise judges what has been mounted. e.op must be held.
func (mt *Mounter) recognise(e *entry, id string) error {
	r := mt.local.Look(*e.record(), true)
	switch {
	case r.Unmounted && r.Inherited() && id == "": // it starts as it always has, but that is no reason for a mark
		return nil
	case r.Unmounted:
		return apierror.Conflict("volume %s: %s is empty, and is not what the volume had before: mount its disk, "+
			"or start afresh with minictl volume rm %[1]s and create it again", e.Name,
			cmp.Or(r.Device(), mt.storage.Path(e.Name)))
	}

	e.stored.Store(&r)
	if err := mt.mark(e); err != nil || id == "" {
		return err
	}
	return r.Instance().Check(id)
}

// mark marks a mounted volume's data, if that is outside the data root and has no mark yet. e.op must be held.
func (mt *Mounter) mark(e *entry) error {
	if r := e.record(); r.Mark != "" || r.Substitute != "" || !mt.local.External(r) {
		return nil
	}

	var mark, system string
	dir := mt.storage.Path(e.Name)
	err := mt.guard.Run(dir, slowLimit, func(func()) (err error) { mark, system, err = volume.Mark(dir); return err })
	if err != nil || mark == "" {
		return err
	}
	return mt.table.update(e, func(r *volume.Volume) { r.Mark, r.System, r.Unused = mark, system, false })
}

// adopt marks the device of an earlier release's volume, which has been seen with files.
func (inv *Inventory) adopt(e *entry) {
	mark, system, _ := volume.Mark(e.record().Device()) // what fails here, as a disk does, is marked when it is mounted
	if mark == "" {
		return
	}

	e.op.Lock()
	defer e.op.Unlock()
	if e.gone || !e.record().Inherited() {
		return
	}
	if err := inv.table.update(e, func(r *volume.Volume) { r.Mark, r.System = mark, system }); err != nil {
		inv.log.Error("mark a volume's device", "volume", e.Name, "err", err)
	}
}

// ensure gives a volume its directory, and the identity that goes with it. e.op must be held.
func (mt *Mounter) ensure(e *entry) error {
	// An empty directory is not the data that a replica is bound to. With options, it is only a mount point.
	if r := *e.record(); len(r.Options) == 0 {
		var err error
		r.Substitute, err = mt.local.Substitute(e.Name)
		e.stored.Store(&r)
		if err != nil {
			return err
		}
	}

	made, err := mt.local.Ensure(e.Name)
	if made {
		mt.log.Warn("a volume's directory was missing; recreated it empty", "volume", e.Name)
	}
	if err := errors.Join(err, mt.local.RemoveStaging(e.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if mt.table.isMounted(e) || len(e.record().Options) == 0 { // an earlier release made no mark
		return mt.mark(e)
	}
	return nil
}
