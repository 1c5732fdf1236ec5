package volumes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/wait"
)

// Volumes and the sources of binds may be on a server or a disk that stops answering. So every use begins with Reach or Touch, before
// it takes a volume's lock.

const (
	// slowLimit is for a mount, an unmount, a durable write and a large directory, which are slower than a look.
	slowLimit = 30 * time.Second
	// watchPause is the interval at which the storage of running containers is checked.
	watchPause = 30 * time.Second
	// parallelChecks bounds the threads of checkAll.
	parallelChecks = 32
)

// Touch calls fn, which takes a short look at a user's path. It is fstimeout.Guard.Do.
func (v *Volumes) Touch(path string, fn func() error) error { return v.guard.Do(path, fn) }

// Reach returns a *fstimeout.Error unless the storage of all mounts answers.
func (v *Volumes) Reach(mounts ...container.Mount) error {
	for _, m := range mounts {
		for _, path := range v.paths(m) {
			if err := v.guard.Check(path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *Volumes) reach(e *entry) error {
	return v.Reach(container.Mount{Type: mount.TypeVolume, Name: e.Name})
}

// paths returns the paths on the host that the use of a mount touches.
func (v *Volumes) paths(m container.Mount) []string {
	switch e := v.find(m.Name); {
	case m.Type == mount.TypeBind:
		return []string{m.Source}
	case e == nil:
		return nil
	case e.record().Device() != "":
		return []string{e.record().Device(), v.Path(m.Name)}
	}
	return []string{v.Path(m.Name)}
}

// checkAll finds out which paths hang, without waiting for each in turn. The guard remembers them.
func (v *Volumes) checkAll(paths []string) {
	slices.Sort(paths)

	var g errgroup.Group
	g.SetLimit(parallelChecks)
	for _, path := range slices.Compact(paths) {
		g.Go(func() error { return v.guard.Check(path) })
	}
	_ = g.Wait()
}

// Watch checks the storage of running containers until ctx ends, so that Warnings knows of a hang before a command meets it.
func (v *Volumes) Watch(ctx context.Context) {
	for range wait.Every(ctx, watchPause) {
		var paths []string
		for _, r := range v.running() {
			for _, m := range r.spec.Mounts {
				paths = append(paths, v.paths(m)...)
			}
		}

		checked := make(chan struct{})
		go func() { v.checkAll(paths); close(checked) }()
		select {
		case <-checked:
		case <-ctx.Done():
		}
	}
}

// Warnings names the storage that hangs, and says if kept volumes take much space.
func (v *Volumes) Warnings() (out []string) {
	if hung := v.guard.Hung(); len(hung) > 0 {
		out = append(out, fmt.Sprintf("WARNING: the file system of %s does not answer: containers that use it cannot start, "+
			"and may not stop, until its server or disk is back", strings.Join(hung, ", ")))
	}
	return append(out, v.keptWarnings()...)
}

// mountOptions mounts what a volume's options describe. A mount that arrives late is taken over by the next one. e.op must be held.
func (v *Volumes) mountOptions(e *entry) error {
	r, dir := e.record(), v.Path(e.Name)
	if slices.Contains(v.guard.Hung(), dir) { // since the caller has waited for e.op
		return &fstimeout.Error{Path: dir}
	}
	return v.guard.Run(dir, slowLimit, func(func()) error { return v.local.Mount(r) })
}

// detach undoes mountOptions. The last unmount of a file system waits for its pending writes. e.op must be held.
func (v *Volumes) detach(e *entry) error {
	r := e.record()
	return v.guard.Run(v.Path(e.Name), slowLimit, func(func()) error { return v.local.Unmount(r) })
}

// usage is volume.Local.Usage.
func (v *Volumes) usage(e *entry) (int64, error) {
	r := e.record()
	return v.measure(e.Name, func(alive func()) (int64, error) { return v.local.Usage(r, alive) })
}

// allocated is volume.Local.Allocated.
func (v *Volumes) allocated(name string) (int64, error) {
	return v.measure(name, func(alive func()) (int64, error) { return v.local.Allocated(name, alive) })
}

// measure walks through a volume for as long as that gets on.
func (v *Volumes) measure(name string, walk func(alive func()) (int64, error)) (int64, error) {
	if err := v.guard.Check(v.Path(name)); err != nil {
		return 0, err
	}

	var size int64
	err := v.guard.Run(v.Path(name), slowLimit, func(alive func()) (err error) { size, err = walk(alive); return err })
	if fstimeout.Is(err) {
		return 0, err
	}
	return size, err
}

// holdsData is volume.Local.HoldsData. What does not answer may hold some.
func (v *Volumes) holdsData(name string) bool {
	return v.guard.Check(v.Path(name)) != nil || v.local.HoldsData(name)
}
