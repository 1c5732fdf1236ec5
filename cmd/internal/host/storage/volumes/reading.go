package volumes

import (
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// Readings opens volumes for copying while they stay in service, and finds the containers that write to them.
type Readings struct {
	dir     string // parent directory of the volumes
	local   *volume.Local
	guard   *fstimeout.Guard
	table   *table
	storage *Storage
	runs    *Runs
	mounter *Mounter
}

// Reading is a volume that is being copied, and stays in service. It cannot be removed until Close.
type Reading struct {
	*mirror.Sender
	table   *table
	storage *Storage
	e       *entry
	was     *volume.Volume
	done    func()
	closed  chan struct{} // set by YieldToRemoval
}

// Read begins a copy of a volume.
func (rs *Readings) Read(name string) (*Reading, error) {
	switch e := rs.table.find(name); {
	case e == nil:
		return nil, notFound(name)
	case e.record().MovedTo != "":
		return nil, retired(e.record())
	case volume.Portable(e.record().Options):
		return nil, apierror.Invalid("volume %s is of type %s, and keeps nothing on a host's disks", name, e.record().Options["type"])
	}
	return rs.open(name)
}

func (rs *Readings) open(name string) (*Reading, error) {
	done, err := rs.mounter.borrow(name, true)
	if err != nil {
		return nil, err
	}

	e := rs.table.find(name) // a borrowed volume stays
	rs.table.countExport(e, 1)
	return rs.reading(e, rs.storage.Path(name), func() {
		rs.table.countExport(e, -1)
		done()
	}), nil
}

func (rs *Readings) reading(e *entry, dir string, done func()) *Reading {
	sender := mirror.NewSender(dir, rs.dir)
	return &Reading{Sender: sender, table: rs.table, storage: rs.storage, e: e, was: e.record(), done: done}
}

// Disk returns the file system on which a Reading takes space.
func (s *Storage) Disk() diskspace.FileSystem { return diskspace.At(s.dir) }

// Record returns the part of the volume's record that goes with its data.
func (r *Reading) Record() volume.Volume {
	return volume.Volume{
		Name: r.was.Name, Created: r.was.Created, Labels: r.was.Labels, Manifest: r.was.Manifest, ID: r.was.Identity(), Reflinks: r.was.Reflinks,
	}
}

// Size returns the disk space that the volume takes, in bytes.
func (r *Reading) Size() (int64, error) { return r.storage.allocated(r.e.Name) }

// MaxSize returns an upper bound of Size. On ext4 that is the file system's used space, for which no file has to be visited. Elsewhere it
// is Size itself, because files may share blocks or be compressed. So it is with mounts inside, and it then fails if one of them hangs.
func (r *Reading) MaxSize() (int64, error) {
	dir := r.storage.Path(r.e.Name)
	return r.storage.measure(r.e.Name, func(alive func()) (int64, error) {
		st, err := diskspace.At(dir)()
		if err != nil || st.Type != unix.EXT4_SUPER_MAGIC || mirror.MayContainMount(dir) {
			return volume.AllocatedIn(dir, alive)
		}
		return int64(st.Blocks-st.Bfree) * int64(st.Bsize), nil
	})
}

// Close ends the reading.
func (r *Reading) Close() {
	r.Sender.Close()
	r.done()
	if r.closed != nil {
		r.table.mu.Lock()
		defer r.table.mu.Unlock()
		delete(r.e.yielding, r)
		close(r.closed)
	}
}

// YieldToRemoval makes a user's removal of the volume call cancel and wait for Close, instead of failing.
func (r *Reading) YieldToRemoval(cancel func()) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	r.closed = make(chan struct{})
	r.e.yielding[r] = cancel
}

// endYieldingReadings ends a volume's readings that yield to its removal. e.op must not be held.
func (t *table) endYieldingReadings(ctx context.Context, e *entry) {
	t.mu.Lock()
	yielding := maps.Clone(e.yielding)
	t.mu.Unlock()

	for reading, cancel := range yielding {
		cancel()
		select {
		case <-reading.closed:
		case <-ctx.Done():
		}
	}
}

// Writers returns the running containers that can write to some volumes' storage, by whatever name or path. They are sorted.
func (rs *Readings) Writers(all []*Reading) (ids []string) {
	var places []volume.Place
	for _, read := range all {
		places = append(places, rs.local.Place(rs.guard, read.was, ""))
	}

	overlaps := func(place volume.Place) bool { return slices.ContainsFunc(places, place.Overlaps) }
	for id, r := range rs.runs.running() {
		if slices.ContainsFunc(rs.runs.presentPlaces(r), overlaps) {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return ids
}

// ErrMounted means that something writes to a volume, and is not frozen.
var ErrMounted = apierror.Conflict("containers keep starting on it, or files are being copied into it")

var errWriterStarted = apierror.Conflict("a container that can write to it has started meanwhile: try again")

// AtRest calls fn if only the frozen containers can write to some volumes, and makes all mounts of these wait for it. The readings must
// be sorted by name.
func (rs *Readings) AtRest(all []*Reading, frozen []string, fn func() error) error {
	for _, r := range all {
		r.e.op.Lock()
		defer r.e.op.Unlock()
		if err := r.check(); err != nil {
			return err
		}
	}

	alone := func() bool {
		return !slices.ContainsFunc(rs.Writers(all), func(id string) bool { return !slices.Contains(frozen, id) })
	}
	if !alone() {
		return ErrMounted
	}
	if err := fn(); err != nil {
		return err
	}
	if !alone() { // a bind mount does not wait
		return errWriterStarted
	}
	return nil
}

// check returns an error if the volume has been replaced, or the daemon itself writes to it.
func (r *Reading) check() error {
	if now := r.e.record(); now.Identity() != r.was.Identity() || now.MovedTo != r.was.MovedTo {
		return apierror.Conflict("volume %s was moved or replaced meanwhile", now.Name)
	}
	if r.e.record().Manifest.Deployed != r.was.Manifest.Deployed { // the copy's manifest would be outdated
		return apierror.Conflict("a deploy has updated the files in volume %s meanwhile: try again", r.was.Name)
	}

	if r.table.hasWritingBorrower(r.e) {
		return ErrMounted
	}
	return nil
}

// SnapshotsChanged publishes that this host has taken, got or removed a copy of a volume, which may be another host's.
func (rs *Readings) SnapshotsChanged(name string) { rs.table.publish(name, events.ActionCopy, nil) }
