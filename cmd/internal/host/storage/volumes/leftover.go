package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/volume"
)

// Leftovers handles the read-only volumes that moves and restores have left on this host. Package snapshot presents them as copies.
type Leftovers struct {
	local     *volume.Local
	table     *table
	storage   *Storage
	lifecycle *Lifecycle
	mounter   *Mounter
	readings  *Readings
}

// Measure records the time and the size of the leftovers that lack them: those of restores, and of an earlier release's moves.
func (ls *Leftovers) Measure() error {
	var errs []error
	for _, e := range ls.table.all() {
		if r := e.record(); r.MovedTo == "" || !r.Leftover.Time.IsZero() {
			continue
		}
		if err := ls.measure(e); err != nil && !errdefs.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("measure volume %s: %w", e.Name, err))
		}
	}
	return errors.Join(errs...)
}

func (ls *Leftovers) measure(e *entry) error {
	before := e.record()
	if len(before.Options) > 0 {
		done, err := ls.mounter.borrow(e.Name, true)
		if err != nil {
			return err
		}
		defer done()
	}

	var found volume.Leftover
	_, err := ls.storage.measure(e.Name, func(alive func()) (_ int64, err error) {
		found, err = ls.local.Measure(e.Name, alive)
		return found.Size, err
	})
	if err != nil {
		return err
	}
	found.Time = cmp.Or(found.Time, before.Arrived, before.Created, time.Now().UTC())

	return ls.table.amend(e, func(r *volume.Volume) {
		if r.Instance() == before.Instance() {
			r.Leftover = found
		}
	})
}

// Read is Readings.Read for a leftover.
func (ls *Leftovers) Read(leftover volume.Instance) (*Reading, error) {
	reading, err := ls.readings.open(leftover.Name)
	if err != nil {
		return nil, err
	}
	if err := checkLeftover(reading.was, leftover); err != nil {
		reading.Close()
		return nil, err
	}
	return reading, nil
}

// Record returns the part of a leftover's record that goes with its data.
func (ls *Leftovers) Record(leftover volume.Instance) (volume.Volume, error) {
	e := ls.table.find(leftover.Name)
	if e == nil {
		return volume.Volume{}, notFound(leftover.Name)
	}
	return e.essence(), checkLeftover(e.record(), leftover)
}

// Export writes a leftover as a tar archive.
func (ls *Leftovers) Export(ctx context.Context, leftover volume.Instance, w io.Writer) error {
	reading, err := ls.Read(leftover)
	if err != nil {
		return err
	}
	defer reading.Close()
	return ls.storage.pack(ctx, leftover.Name, w, nil)
}

// Remove deletes a leftover. It never deletes another volume that has taken the name since.
func (ls *Leftovers) Remove(ctx context.Context, leftover volume.Instance) error {
	e := ls.table.find(leftover.Name)
	if e == nil {
		return nil
	}
	if err := ls.lifecycle.releaseLeftover(ctx, e); err != nil {
		return err
	}

	e.op.Lock()
	defer e.op.Unlock()
	if err := checkLeftover(e.record(), leftover); err != nil {
		return err
	}
	return ls.lifecycle.remove(e)
}

func checkLeftover(r *volume.Volume, want volume.Instance) error {
	now := r.Instance()
	if !now.IsCopy() || now.ID != want.ID || !now.Leftover.Time.Equal(want.Leftover.Time) {
		return apierror.Conflict("volume %s was replaced meanwhile: repeat the command", r.Name)
	}
	return nil
}
