package ctrd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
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
	// The lease keeps containerd's garbage collector from the temporary view of the image that withImageRoot creates.
	ctx, done, err := r.client.WithLease(r.ctx(ctx))
	if err != nil {
		return nil, fmt.Errorf("compare with the image: %w", err)
	}
	defer r.scheduleNudge() // makes sure that the view is garbage-collected afterwards
	defer done(context.WithoutCancel(ctx))

	found := map[string]ChangeKind{}
	err = r.withImageRoot(ctx, id, func(lower string, layer []mount.Mount) error {
		changes, err := compare(ctx, lower, layer)
		for _, c := range changes {
			isHidden := c.Path == dockerEnv || c.Kind == Added && hide(c.Path)
			if !isHidden {
				found[c.Path] = c.Kind
			}
		}
		return err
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

// compare returns the changes of a layer, a directory's before those of its entries. If possible it reads only overlayfs's upper
// directory; otherwise it walks both trees.
func compare(ctx context.Context, lower string, layer []mount.Mount) (changes []Change, _ error) {
	if upper := upperDir(layer); upper != "" {
		changes, err := upperChanges(ctx, lower, upper, slices.Contains(layer[0].Options, "userxattr"))
		if !errors.Is(err, errRenamedDir) {
			return changes, err
		}
	}

	err := mount.WithReadonlyTempMount(ctx, layer, func(upper string) error {
		return continuity.Changes(ctx, lower, upper, func(k continuity.ChangeKind, p string, _ os.FileInfo, err error) error {
			switch k {
			case continuity.ChangeKindAdd:
				changes = append(changes, Change{p, Added})
			case continuity.ChangeKindModify:
				changes = append(changes, Change{p, Changed})
			case continuity.ChangeKindDelete:
				changes = append(changes, Change{p, Deleted})
			}
			return err
		})
	})
	return changes, err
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

// serials generates names for temporary objects. The timestamp keeps them unique across restarts.
type serials struct{ n atomic.Int64 }

func (s *serials) next() string {
	return strconv.FormatInt(time.Now().UnixNano(), 36) + "-" + strconv.FormatInt(s.n.Add(1), 36)
}
