package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// receipt records that this host has taken the volumes of a transfer. Writing it is the commit point. It outlives the
// volumes, because their former host may ask at any later time.
type receipt struct {
	ID      string          `json:"id"`
	Pending []volume.Volume `json:"pending,omitempty"` // still to be installed
}

// Arrivals installs the volumes that come from a move, a restore, an import or a conversion.
type Arrivals struct {
	log         *slog.Logger
	db          *state.DB
	dir         string // parent directory of the volumes
	local       *volume.Local
	guard       *fstimeout.Guard
	table       *table
	storage     *Storage
	fileSystems *FileSystems
	runs        *Runs
	mounter     *Mounter
	readings    *Readings
}

// Arrival assembles volumes out of sight, until Commit makes them this host's all at once.
type Arrival struct {
	arrivals *Arrivals
	id       string

	lostReflinks map[string]string // fixed once the arrival has begun

	mu        sync.Mutex      // held for each whole step
	claimed   []volume.Volume // empty once it has ended
	committed bool
	vacated   bool
}

var errEnded = apierror.Conflict("the transfer was given up")

// Expect begins the arrival of volumes of the given total size from the named host.
func (as *Arrivals) Expect(id, host string, records []volume.Volume, size int64) (*Arrival, error) {
	records = slices.Clone(records)
	for i := range records {
		records[i].Options = nil // the sender, which may be a worker, must not choose a path
	}
	return as.expect(id, "is arriving from "+host, records, size, as.replaceable)
}

func (as *Arrivals) expect(
	id, why string, records []volume.Volume, size int64, replaceable func(volume.Volume) error,
) (*Arrival, error) {
	a := &Arrival{arrivals: as, id: id}
	if err := volume.CheckName(id); err != nil { // it names a directory
		return nil, err
	}

	for _, r := range records {
		err := a.add(r, why)
		if err == nil {
			err = cmp.Or(replaceable(r), as.installableAt(r, why == restoring))
		}
		if err != nil {
			return nil, errors.Join(err, a.Close())
		}
	}

	// With several disks, only Receive can tell what each has to take.
	hasDirectory := slices.ContainsFunc(records, isDirectory)
	if err := diskspace.Fits(diskspace.At(as.dir), size); err != nil && !hasDirectory {
		return nil, errors.Join(apierror.Conflict("%v", err), a.Close())
	}
	a.keepReflinks(size)
	return a, nil
}

// replaceable allows a volume to take the place of nothing but the copy that it once left here.
func (as *Arrivals) replaceable(r volume.Volume) error {
	e := as.table.find(r.Name)
	if e == nil {
		return nil
	}

	switch old := e.record(); {
	case !old.Instance().IsEarlierStateOf(r.Identity()):
		return apierror.Conflict("it has another volume named %s: if that is not needed, remove it with minictl volume rm %[1]s", r.Name)
	case old.Handover.Move != "":
		return unresolved(old)
	}

	if mounts, _ := as.table.freeze(e); mounts > 0 {
		return apierror.Conflict("its old copy of %s is in use: stop what minictl ps --filter volume=%[1]s lists", r.Name)
	}
	return nil
}

// installable returns an error if installing a volume would fail, or would replace files that no record knows of.
func (as *Arrivals) installable(name string) error {
	if own := as.local.FileSystem(name); own.Exists() && !own.IsMounted() {
		return apierror.Conflict("%s may hold data, but cannot be mounted. Set it aside first:\n    mv -i %s",
			own.File, shellword.Join([]string{own.File, filepath.Join(filepath.Dir(as.dir), name+".xfs")}))
	}
	if !as.local.Installable(name) {
		return apierror.Conflict("%s involves a mount or a symlink, and cannot be replaced: remove that first",
			as.storage.Path(name))
	}
	if empty, err := as.local.Empty(name); err == nil && !empty && as.table.find(name) == nil {
		return apierror.Conflict("%s has files that belong to no volume: move them away first", as.storage.Path(name))
	}
	return nil
}

func (a *Arrival) add(r volume.Volume, why string) error {
	if err := volume.CheckName(r.Name); err != nil {
		return err
	}
	if err := a.arrivals.table.claim(r.Name, why); err != nil {
		return err
	}
	a.claimed = append(a.claimed, volume.Volume{
		Name: r.Name, Created: r.Created, Labels: r.Labels, Manifest: r.Manifest, Options: r.Options, ID: r.ID,
		History: r.History, RevertedFrom: untrusted.Word(r.RevertedFrom), Arrived: time.Now().UTC(), Reflinks: r.Reflinks,
	})

	if dir := r.Directory(); dir != "" {
		assemble := func(func()) error { return a.arrivals.local.AssembleBeside(a.id, r.Name, dir) }
		if err := a.arrivals.guard.Run(dir, slowLimit, assemble); err != nil {
			return err
		}
	}
	if _, err := a.place().Ensure(r.Name); err != nil {
		return err
	}
	return a.place().Sync(r.Name)
}

func (a *Arrival) place() *volume.Local { return a.arrivals.local.Incoming(a.id) }

// Receive applies one pass of a Departure or a copy. It stops before the disk is full.
func (a *Arrival) Receive(ctx context.Context, name string, open func(context.Context) (io.ReadCloser, error)) error {
	return a.receive(ctx, name, open, func(_ context.Context, pass io.Reader) error { return mirror.Receive(pass, a.place().Path(name)) })
}

func (a *Arrival) receive(
	ctx context.Context, name string, open func(context.Context) (io.ReadCloser, error), apply func(context.Context, io.Reader) error,
) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.committed || !slices.ContainsFunc(a.claimed, func(r volume.Volume) bool { return r.Name == name }) {
		return errEnded
	}

	return diskspace.Keep(ctx, diskspace.At(a.place().Path(name)), func(ctx context.Context) error {
		pass, err := open(ctx)
		if err != nil {
			return err
		}
		defer pass.Close()
		return apply(ctx, pass)
	})
}

// Commit takes the volumes, whose contents must be on disk. After an error, End tells whether it did.
func (a *Arrival) Commit() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.claimed) == 0 {
		return errEnded
	}

	for _, r := range a.claimed {
		if err := a.arrivals.installableAt(r, false); err != nil {
			return err
		}
	}

	if err := a.markDirectories(); err != nil {
		return err
	}
	if err := a.arrivals.db.Add(state.Arrivals, a.id, receipt{a.id, a.claimed}); err != nil {
		return err
	}
	a.committed = true

	failpoint.Reach("move-committed")
	return a.end()
}

// End makes the answer of Arrived final: it completes a Commit, or rules one out. It can be repeated.
func (a *Arrival) End() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.end()
}

func (a *Arrival) end() error {
	if a.committed && len(a.claimed) > 0 {
		if err := a.arrivals.install(receipt{a.id, a.claimed}); err != nil {
			return err
		}
	}

	for _, r := range a.claimed {
		if a.committed {
			a.arrivals.reveal(r)
		} else {
			a.arrivals.table.unclaim(r.Name)
			if a.vacated {
				a.arrivals.table.publish(r.Name, events.ActionUpdate, nil)
			}
		}
	}
	a.claimed = nil
	return nil
}

// Close ends the arrival, and frees the space of what it did not commit or has replaced.
func (a *Arrival) Close() error {
	if err := a.End(); err != nil {
		return err
	}
	return a.arrivals.local.RemoveIncoming(a.id)
}

// install gives committed volumes their directories and records. It can be repeated.
func (as *Arrivals) install(c receipt) error {
	for _, r := range c.Pending {
		err := as.installContents(c.ID, r)
		if err == nil {
			failpoint.Reach("move-installed")
			err = as.db.Put(state.Volumes, r.Name, r)
		}
		if err != nil {
			return fmt.Errorf("install volume %s: %w", r.Name, err)
		}
	}
	return as.db.Put(state.Arrivals, c.ID, receipt{ID: c.ID})
}

// reveal makes an installed volume visible and usable in one step.
func (as *Arrivals) reveal(r volume.Volume) {
	if r.Reflinks {
		_ = as.local.Mount(&r) // each use tries again, and reports the error
		as.fileSystems.notifyAdded()
	}

	action := events.ActionUpdate
	if isNew := as.table.putArrived(r); isNew {
		action = events.ActionCreate
	}
	as.table.publish(r.Name, action, nil)
}

// Arrived reports whether this host has ever taken the volumes of a transfer.
func (as *Arrivals) Arrived(id string) (found bool, err error) {
	err = state.Each(as.db, state.Arrivals, func(c receipt) { found = found || c.ID == id })
	return found, err
}

// finishArrivals installs what an earlier daemon has committed, and discards the rest.
func (as *Arrivals) finishArrivals() error {
	var all []receipt
	if err := state.Each(as.db, state.Arrivals, func(c receipt) { all = append(all, c) }); err != nil {
		return err
	}

	hasUnfinished := false
	for _, c := range all {
		if len(c.Pending) == 0 {
			continue
		}
		err := as.install(c)
		if err != nil && slices.ContainsFunc(c.Pending, isDirectory) {
			// A user's disk must not keep the daemon from starting.
			as.blockUnfinished(c, err)
			hasUnfinished = true
		} else if err != nil {
			return err
		}
	}
	if hasUnfinished {
		return nil // the next start needs the assembled files
	}

	if err := as.local.RemoveIncoming(""); err != nil {
		as.log.Error("remove partly received volumes", "err", err)
	}
	return nil
}
