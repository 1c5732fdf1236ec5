package volumes

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/loopfs"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// A file system is checked again before a writer of maxWriteRate bytes a second can have filled it.
	maxWriteRate     = 4 << 30
	minCheckInterval = 250 * time.Millisecond
	maxCheckInterval = 30 * time.Second
)

// FileSystems mounts and enlarges the file systems of the volumes that have volume.Volume.Reflinks.
type FileSystems struct {
	log     *slog.Logger
	local   *volume.Local
	table   *table
	storage *Storage

	added          wait.Wakeup
	growthLogPause wait.Period
}

// Maintain enlarges the volumes' own file systems as they fill, and retries failed mounts, until ctx ends.
func (f *FileSystems) Maintain(ctx context.Context) {
	var retryPause wait.Period
	for {
		if !retryPause.Lasts() {
			retryPause.Begin(maxCheckInterval)
			f.mountFileSystems()
		}

		var next <-chan time.Time // a host without such volumes stays idle
		if all := f.local.FileSystems(); len(all) > 0 {
			next = time.After(f.growFileSystems(all))
		}
		select {
		case <-next:
		case <-f.added:
		case <-ctx.Done():
			return
		}
	}
}

// notifyAdded makes Maintain look for new file systems.
func (f *FileSystems) notifyAdded() { f.added.Send() }

// growFileSystems returns the time until the next check.
func (f *FileSystems) growFileSystems(all []loopfs.FileSystem) time.Duration {
	interval := maxCheckInterval
	for _, system := range all {
		free, err := system.GrowIfNeeded()
		switch {
		case errors.Is(err, loopfs.ErrNotMounted) || errors.Is(err, fs.ErrNotExist):
		case err == nil:
			interval = min(interval, time.Duration(float64(free)/maxWriteRate*float64(time.Second)))
		case !f.growthLogPause.Lasts():
			f.growthLogPause.Begin(maxCheckInterval)
			f.log.Error("enlarge a volume's file system", "path", system.File, "err", err)
		}
	}
	return max(interval, minCheckInterval)
}

// mountFileSystems mounts the volumes' own file systems. After a failure, each use of the volume tries again, and reports why.
func (f *FileSystems) mountFileSystems() {
	for _, e := range f.table.all() {
		if !e.record().Reflinks || f.local.FileSystem(e.Name).IsMounted() {
			continue
		}

		e.op.Lock()
		if f.table.admit(e, true) == nil {
			if err := f.storage.mountOptions(e); err != nil {
				f.log.Error("mount a volume's file system", "volume", e.Name, "err", err)
			}
		}
		e.op.Unlock()
	}
	f.notifyAdded()
}

// adoptFileSystem gives a new volume the file system of its name that has lost its record, if there is one. e.op must be held.
func (f *FileSystems) adoptFileSystem(e *entry) error {
	r := *e.record()
	if len(r.Options) > 0 || !f.local.FileSystem(r.Name).Exists() {
		return nil
	}

	r.Reflinks = true
	e.stored.Store(&r)
	e.found = true
	defer f.notifyAdded()
	return f.storage.mountOptions(e)
}

// createFileSystem makes a claimed volume, of about size bytes, arrive in a file system of its own.
func (a *Arrival) createFileSystem(r *volume.Volume, size int64) error {
	err := a.place().CreateFileSystem(r.Name, loopfs.SizeFor(size))
	r.Reflinks = err == nil
	a.arrivals.fileSystems.notifyAdded()
	return err
}

// keepReflinks gives file systems to the arriving volumes that had one, where this host can. A restore must not fail for lack of one.
// size is the total of all volumes.
func (a *Arrival) keepReflinks(size int64) {
	a.lostReflinks = map[string]string{}
	for i, r := range a.claimed {
		a.claimed[i].Reflinks = false
		if !r.Reflinks || isDirectory(r) || mirror.HasReflinks(a.arrivals.dir) {
			continue
		}

		share := max(size, 0) / int64(len(a.claimed))
		needed := loopfs.SizeFor(share)
		if len(a.claimed) > 1 {
			needed += size // any one of them may have all the data
		}
		replaced, _ := a.arrivals.storage.allocated(r.Name) // a restore may have to save that on this disk
		needed += replaced

		err := diskspace.Fits(a.arrivals.storage.Disk(), needed)
		if err == nil {
			err = a.createFileSystem(&a.claimed[i], share)
		}
		if err != nil {
			a.lostReflinks[r.Name] = err.Error()
			a.arrivals.log.Warn("a volume arrives without reflinks, so its copies will pause for longer",
				"volume", r.Name, "err", err)
		}
	}
}

// LostReflinks returns, by name, why volumes that had reflinks arrive without them.
func (a *Arrival) LostReflinks() map[string]string { return a.lostReflinks }

// CanEnableReflinks reports whether the volume is a plain directory of the data root.
func (r *Reading) CanEnableReflinks() bool {
	return len(r.was.Options) == 0 && r.was.Mark == "" && !r.was.Reflinks
}
