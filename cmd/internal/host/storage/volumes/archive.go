package volumes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"strings"
	"time"

	"github.com/moby/moby/api/types/events"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/volume"
)

// OpenExport begins the export of a volume of any type. An old copy takes force, or a nightly export would save it for ever.
func (c *Commands) OpenExport(ctx context.Context, name string, force bool, warn func(string)) (*Reading, error) {
	reading, err := c.readings.open(name)
	if err != nil {
		return nil, err
	}
	if force {
		return reading, nil
	}
	if err := c.checkCurrent(ctx, reading.was, warn); err != nil {
		reading.Close()
		return nil, err
	}
	return reading, nil
}

// IsShared reports whether other hosts can write to the volume.
func (r *Reading) IsShared() bool { return volume.Shared(r.was.Options) }

// Pack writes the volume's files as a tar archive. Unless mayChange is set, it fails if anything has written to them meanwhile.
func (r *Reading) Pack(ctx context.Context, w io.Writer, mayChange bool) error {
	name := r.was.Name
	if mayChange {
		return r.storage.pack(ctx, name, w, nil)
	}

	// If no file has changed between its packing and a second walk, the archive has them all as they were when the packing ended.
	packed := fingerprint{hash: fnv.New64a()}
	began := time.Now()
	hasChanged := false
	err := r.storage.pack(ctx, name, w, func(path string, st *unix.Stat_t) {
		packed.add([]byte(strings.TrimPrefix(path, ".")), st)
		// A file that is being written can change again within the same tick of the clock, which the second walk would miss.
		changed := time.Unix(st.Ctim.Unix())
		hasChanged = hasChanged || changed.After(began) && !changed.After(time.Now())
	})
	if err != nil {
		return err
	}

	present := fingerprint{hash: fnv.New64a()}
	err = volume.Walk(r.storage.Path(name)+"/", func(path []byte, st *unix.Stat_t) error { // the slash follows a symbolic link
		present.add(path, st)
		return ctx.Err()
	})
	if err != nil {
		return fmt.Errorf("export volume %s: %w", name, err)
	}
	if hasChanged || present.hash.Sum64() != packed.hash.Sum64() {
		return apierror.Conflict("volume %s has changed during the export, so the archive mixes several moments: "+
			"repeat the command, or accept that with --force", name)
	}
	return nil
}

// fingerprint is a hash of the names, sizes, modes and modification times of files.
type fingerprint struct {
	hash hash.Hash64
	line []byte
}

func (f *fingerprint) add(path []byte, st *unix.Stat_t) {
	f.line = append(f.line[:0], path...)
	for _, n := range []int64{st.Size, int64(st.Mode), st.Mtim.Nano()} {
		f.line = binary.AppendVarint(append(f.line, 0), n)
	}
	f.hash.Write(f.line)
}

// pack writes a mounted volume as a tar archive. visit is as in archive.PackOptions.
func (s *Storage) pack(ctx context.Context, name string, w io.Writer, visit func(string, *unix.Stat_t)) error {
	root, err := archive.Open(s.Path(name))
	if err != nil {
		return err
	}
	defer root.Close()

	if err := root.Pack(ctx, w, "/", archive.PackOptions{Name: ".", Exact: true, Visit: visit}); err != nil {
		return fmt.Errorf("export volume %s: %w", name, err)
	}
	return nil
}

// checkCurrent refuses a copy that a move, a restore or service bind has left behind, and warns if it cannot tell.
func (c *Commands) checkCurrent(ctx context.Context, r *volume.Volume, warn func(string)) error {
	host := r.MovedTo
	if host == "" {
		var err error
		if host, err = c.needs.Successor(ctx, r.Instance()); err != nil {
			warn(fmt.Sprintf("cannot tell whether volume %s here is still the one in use: %v", r.Name, err))
		}
	}
	if host == "" {
		return nil
	}

	return apierror.Conflict("volume %s here is an old copy, and the one in use is on %s: "+
		"export that with minictl --node %[2]s volume export %[1]s, or add --force to export this one", r.Name, host)
}

// VolumeImport fills a new or empty volume from a tar archive. Unless the volume is a mount, a failure changes nothing.
// Only a new one gets the labels.
func (c *Commands) VolumeImport(
	ctx context.Context, name string, labels map[string]string, archive io.Reader,
) (err error) {
	a := &Arrival{arrivals: c.arrivals, id: state.NewID()}
	defer func() { err = errors.Join(err, a.Close()) }()

	if err := a.add(volume.New(name, labels, nil), importing); err != nil {
		return err
	}
	c.table.publish(name, events.ActionImport, nil)

	if e := c.table.find(name); e != nil {
		done, err := c.takeEmpty(e)
		if err != nil {
			return err
		}
		defer done()

		if len(e.record().Options) > 0 || !c.local.Installable(name) { // a rename cannot reach another file system
			if err := c.table.amend(e, func(r *volume.Volume) { markRestored(r, a.id) }); err != nil {
				return err
			}
			return unpack(ctx, archive, c.local, name)
		}
		a.claimed[0] = e.essence()
		markRestored(&a.claimed[0], a.id)
		a.keepReflinks(0)
	}

	if err := unpack(ctx, archive, a.place(), name); err != nil {
		return err
	}
	return a.Commit()
}

// takeEmpty mounts and freezes a claimed volume, provided that an import would overwrite nothing.
func (c *Commands) takeEmpty(e *entry) (done func(), err error) {
	if o := e.record().Options; volume.Portable(o) && !volume.Shared(o) {
		return nil, apierror.Invalid("volume %s is in memory, and would lose its contents at once: import under another name", e.Name)
	}
	if done, err = c.mounter.borrow(e.Name, false); err != nil {
		return nil, err
	}

	mounts, _ := c.table.freeze(e)
	switch empty, failed := c.local.Empty(e.Name); {
	case failed != nil:
		err = failed
	case !empty:
		err = apierror.Conflict("volume %s is not empty: import under another name, or first remove it with minictl volume rm %[1]s", e.Name)
	case mounts > 1:
		err = apierror.Conflict("volume %s is in use: stop what minictl ps --filter volume=%[1]s lists", e.Name)
	default:
		return done, nil
	}

	done()
	return nil, err
}

func unpack(ctx context.Context, content io.Reader, to *volume.Local, name string) error {
	root, err := archive.Open(to.Path(name))
	if err != nil {
		return err
	}
	defer root.Close()

	if err := root.Unpack(ctx, content, "/", archive.UnpackOptions{Exact: true}); err != nil {
		return fmt.Errorf("import volume %s: %w", name, err)
	}
	return root.Sync()
}
