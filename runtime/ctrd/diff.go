package ctrd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/core/mount"
	continuity "github.com/containerd/continuity/fs"
)

// ChangeKind is the letter that docker diff prints for a change.
type ChangeKind byte

// The kinds of changes.
const (
	Changed ChangeKind = 'C'
	Added   ChangeKind = 'A'
	Deleted ChangeKind = 'D'
)

// Change is one file that differs from the image's.
type Change struct {
	Path string // absolute, in the container
	Kind ChangeKind
}

// Changes lists the files that differ from the container's image, and their parent directories, sorted by path. Added
// paths for which hide returns true are omitted.
func (r *Runtime) Changes(ctx context.Context, id string, hide func(path string) bool) ([]Change, error) {
	// The lease keeps containerd's garbage collector from the temporary view of the image that compare creates.
	ctx, done, err := r.client.WithLease(r.ctx(ctx))
	if err != nil {
		return nil, fmt.Errorf("compare with the image: %w", err)
	}
	defer r.scheduleNudge() // makes sure that the view is garbage-collected afterwards
	defer done(context.WithoutCancel(ctx))

	found := map[string]ChangeKind{}
	err = r.compare(ctx, id, func(p string, k ChangeKind) {
		isHidden := p == dockerEnv || k == Added && hide(p)
		if !isHidden {
			found[p] = k
		}
	})
	if err != nil {
		return nil, fmt.Errorf("compare with the image: %w", err)
	}
	return withParents(found), nil
}

// withParents adds the parent directories of each change and sorts the result.
func withParents(found map[string]ChangeKind) []Change {
	for _, p := range slices.Collect(maps.Keys(found)) {
		for d := path.Dir(p); d != "/"; d = path.Dir(d) {
			if _, ok := found[d]; !ok {
				found[d] = Changed
			}
		}
	}
	out := make([]Change, 0, len(found))
	for _, p := range slices.Sorted(maps.Keys(found)) {
		out = append(out, Change{p, found[p]})
	}
	return out
}

// withImageRoot calls fn with the mounted root of a container's image, and with the mounts of the container's own root. ctx must
// have a lease.
func (r *Runtime) withImageRoot(ctx context.Context, id string, fn func(lower string, mounts []mount.Mount) error) error {
	sn := r.snapshotterOf(ctx, id)
	info, err := sn.Stat(ctx, id)
	if err != nil {
		return err
	}

	mounts, err := sn.Mounts(ctx, id)
	if err != nil {
		return err
	}

	view := id + "-diff-" + r.serial.next()
	below, err := sn.View(ctx, view, info.Parent)
	if err != nil {
		return err
	}
	defer func() { _ = sn.Remove(context.WithoutCancel(ctx), view) }()

	return mount.WithReadonlyTempMount(ctx, below, func(lower string) error { return fn(lower, mounts) })
}

// compare calls report for each change. With overlayfs it reads only the upper directory; otherwise it walks both
// trees.
func (r *Runtime) compare(ctx context.Context, id string, report func(string, ChangeKind)) error {
	return r.withImageRoot(ctx, id, func(lower string, mounts []mount.Mount) error {
		if upper := upperDir(mounts); upper != "" {
			return upperChanges(ctx, lower, upper, report)
		}

		return mount.WithReadonlyTempMount(ctx, mounts, func(upper string) error {
			return continuity.Changes(ctx, lower, upper, func(k continuity.ChangeKind, p string, _ os.FileInfo, err error) error {
				switch k {
				case continuity.ChangeKindAdd:
					report(p, Added)
				case continuity.ChangeKindModify:
					report(p, Changed)
				case continuity.ChangeKindDelete:
					report(p, Deleted)
				}
				return err
			})
		})
	})
}

// upperDir returns the writable directory of an overlay mount, or "" if there is none.
func upperDir(mounts []mount.Mount) string {
	for _, m := range mounts {
		for _, o := range m.Options {
			if dir, ok := strings.CutPrefix(o, "upperdir="); ok && m.Type == "overlay" {
				return dir
			}
		}
	}
	return ""
}

// upperChanges reads overlayfs's upper directory. A 0:0 device marks a deleted file, and the opaque attribute a
// recreated directory. The container may be writing concurrently, so os.Root keeps its symlinks from escaping.
func upperChanges(ctx context.Context, lower, upper string, report func(string, ChangeKind)) error {
	up, err := os.OpenRoot(upper)
	if err != nil {
		return err
	}
	defer up.Close()

	low, err := os.OpenRoot(lower)
	if err != nil {
		return err
	}
	defer low.Close()

	return fs.WalkDir(up.FS(), ".", func(p string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || p == "." && err == nil {
			return ctx.Err() // skip the root itself, and entries that were deleted during the walk
		}
		if err != nil {
			return err
		}

		now, err := up.Lstat(p)
		if err != nil {
			return nil
		}

		before, missing := low.Lstat(p) // missing is nil if the image has the path
		switch {
		case whiteout(now):
			if missing == nil {
				report("/"+p, Deleted)
			}
		case missing != nil:
			report("/"+p, Added)
		case !now.IsDir() || !before.IsDir() || attributes(now) != attributes(before):
			report("/"+p, Changed)
		}

		if now.IsDir() && missing == nil && before.IsDir() && opaque(path.Join(upper, p)) {
			reportHidden(up, low, p, report)
		}
		return ctx.Err()
	})
}

func whiteout(i fs.FileInfo) bool {
	st, ok := i.Sys().(*syscall.Stat_t)
	return ok && i.Mode()&fs.ModeCharDevice != 0 && st.Rdev == 0
}

// attributes returns the mode and owner, which unlike the times do not change with a directory's entries.
func attributes(i fs.FileInfo) [3]uint32 {
	st, ok := i.Sys().(*syscall.Stat_t)
	if !ok {
		return [3]uint32{}
	}
	return [3]uint32{st.Mode, st.Uid, st.Gid}
}

// opaque reports whether overlayfs marked dir as opaque. If dir has become a symlink, the worst result is a wrong
// answer.
func opaque(dir string) bool {
	buf := make([]byte, 1)
	n, err := syscall.Getxattr(dir, "trusted.overlay.opaque", buf)
	return err == nil && n == 1 && buf[0] == 'y'
}

// reportHidden reports as deleted the lower entries that an opaque directory hides.
func reportHidden(up, low *os.Root, dir string, report func(string, ChangeKind)) {
	entries, err := fs.ReadDir(low.FS(), dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		p := path.Join(dir, e.Name())
		if _, err := up.Lstat(p); errors.Is(err, fs.ErrNotExist) {
			report("/"+p, Deleted)
		}
	}
}

// serials generates names for temporary objects. The timestamp keeps them unique across restarts.
type serials struct{ n atomic.Int64 }

func (s *serials) next() string {
	return strconv.FormatInt(time.Now().UnixNano(), 36) + "-" + strconv.FormatInt(s.n.Add(1), 36)
}
