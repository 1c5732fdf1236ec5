package volumes

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
)

// Mounter mounts volumes for containers and for the daemon, checks their identity, and fills them from images.
type Mounter struct {
	log     *slog.Logger
	local   *volume.Local
	guard   *fstimeout.Guard
	table   *table
	storage *Storage
	runs    *Runs
	rootFS  func(ctx context.Context, container string, fn func(root string) error) error
}

// Mount mounts a container's volumes for a run. Call Unmount afterwards, even if Mount fails.
func (mt *Mounter) Mount(s *container.Spec) error {
	for _, m := range mountsOf(s) {
		e := mt.table.find(m.Name)
		if e == nil {
			return fmt.Errorf("mount volume %s at %s: its record is gone: %w", m.Name, m.Target, errdefs.ErrInternal)
		}
		if err := mt.storage.reach(e); err != nil {
			return err
		}
		if mt.runs.required(s.ID, m.Name) == "" {
			mt.local.Renew(e.record())
		}
		if err := mt.mount(e, s.ID, m.ReadOnly); err != nil {
			return err
		}
		mt.storage.createSubpath(m)
		mt.table.publish(m.Name, events.ActionMount, map[string]string{
			"container": s.ID, "destination": m.Target, "read/write": strconv.FormatBool(!m.ReadOnly), "propagation": m.Propagation,
		})
	}
	return nil
}

// Borrow admits a write to a container's volumes from outside, as by cp. They do not move until done is called.
func (mt *Mounter) Borrow(s *container.Spec) (done func(), err error) {
	var borrowed []func()
	done = func() {
		for _, giveBack := range borrowed {
			giveBack()
		}
	}

	for _, m := range mountsOf(s) {
		giveBack, err := mt.borrow(m.Name, m.ReadOnly)
		if err != nil {
			done()
			return nil, err
		}
		borrowed = append(borrowed, giveBack)
	}
	return done, nil
}

// borrow mounts a volume for the daemon itself.
func (mt *Mounter) borrow(name string, readOnly bool) (done func(), err error) {
	e, borrower := mt.table.find(name), state.NewID()
	if e == nil {
		return nil, notFound(name)
	}
	if err := mt.storage.reach(e); err != nil {
		return nil, err
	}
	if err := mt.mount(e, borrower, readOnly); err != nil {
		return nil, err
	}
	return func() { mt.unmount(e, borrower) }, nil
}

// mount mounts a volume that has just been reached.
func (mt *Mounter) mount(e *entry, container string, readOnly bool) error {
	e.op.Lock()
	defer e.op.Unlock()
	if err := mt.table.admit(e, readOnly); err != nil {
		return err
	}
	if err := mt.checkPresent(e); err != nil {
		return err
	}

	// From now on it may hold data, which must not depend on the record of one container.
	if !e.record().Anonymous() {
		if err := mt.table.keep(e); err != nil {
			return err
		}
	}

	if err := mt.attach(e, mt.runs.required(container, e.Name)); err != nil {
		return err
	}
	mt.table.addMount(e, container)
	return nil
}

// Unmount ends a run's use of the container's storage.
func (mt *Mounter) Unmount(s *container.Spec) {
	defer mt.runs.dismiss(s.ID)

	for _, m := range mountsOf(s) {
		if e := mt.table.find(m.Name); e != nil && mt.unmount(e, s.ID) {
			mt.table.publish(e.Name, events.ActionUnmount, map[string]string{"container": s.ID})
		}
	}
}

// unmount reports whether the container had the volume mounted.
func (mt *Mounter) unmount(e *entry, container string) bool {
	e.op.Lock()
	defer e.op.Unlock()
	if !mt.table.removeMount(e, container) {
		return false
	}

	if err := mt.unmountUnused(e); err != nil {
		mt.log.Error("unmount volume", "volume", e.Name, "err", err)
	}
	return true
}

// unmountUnused unmounts a volume if no running container uses it. e.op must be held.
func (mt *Mounter) unmountUnused(e *entry) error {
	if mt.table.isMounted(e) {
		return nil
	}
	return mt.storage.detach(e)
}
