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
	"github.com/minictl/minictl/runtime/volume"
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

// Storage locates and accesses the directories of volumes and the sources of binds, on file systems that may hang.
type Storage struct {
	dir   string // parent directory of the volumes
	local *volume.Local
	guard *fstimeout.Guard
	table *table
}

// Path returns the directory that holds a volume's contents.
func (s *Storage) Path(name string) string { return s.local.Path(name) }

// Touch calls fn, which takes a short look at a user's path. It is fstimeout.Guard.Do.
func (s *Storage) Touch(path string, fn func() error) error { return s.guard.Do(path, fn) }

// Reach returns a *fstimeout.Error unless the storage of all mounts answers.
func (s *Storage) Reach(mounts ...container.Mount) error {
	for _, m := range mounts {
		for _, path := range s.paths(m) {
			if err := s.guard.Check(path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Storage) reach(e *entry) error {
	return s.Reach(container.Mount{Type: mount.TypeVolume, Name: e.Name})
}

// paths returns the paths on the host that the use of a mount touches.
func (s *Storage) paths(m container.Mount) []string {
	switch e := s.table.find(m.Name); {
	case m.Type == mount.TypeBind:
		return []string{m.Source}
	case e == nil:
		return nil
	case e.record().Device() != "":
		return []string{e.record().Device(), s.Path(m.Name)}
	}
	return []string{s.Path(m.Name)}
}

// checkAll finds out which paths hang, without waiting for each in turn. The guard remembers them.
func (s *Storage) checkAll(paths []string) {
	slices.Sort(paths)

	var g errgroup.Group
	g.SetLimit(parallelChecks)
	for _, path := range slices.Compact(paths) {
		g.Go(func() error { return s.guard.Check(path) })
	}
	_ = g.Wait()
}

// Watch checks the storage of running containers until ctx ends, so that Warnings knows of a hang before a command meets it.
func (rs *Runs) Watch(ctx context.Context) {
	for range wait.Every(ctx, watchPause) {
		var paths []string
		for _, r := range rs.running() {
			for _, m := range r.spec.Mounts {
				paths = append(paths, rs.storage.paths(m)...)
			}
		}

		checked := make(chan struct{})
		go func() { rs.storage.checkAll(paths); close(checked) }()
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
	return append(out, v.Lifecycle.keptWarnings()...)
}

// mountOptions mounts what a volume's options describe. A mount that arrives late is taken over by the next one. e.op must be held.
func (s *Storage) mountOptions(e *entry) error {
	r, dir := e.record(), s.Path(e.Name)
	if slices.Contains(s.guard.Hung(), dir) { // since the caller has waited for e.op
		return &fstimeout.Error{Path: dir}
	}
	return s.guard.Run(dir, slowLimit, func(func()) error { return s.local.Mount(r) })
}

// detach undoes mountOptions. The last unmount of a file system waits for its pending writes. e.op must be held.
func (s *Storage) detach(e *entry) error {
	r := e.record()
	return s.guard.Run(s.Path(e.Name), slowLimit, func(func()) error { return s.local.Unmount(r) })
}

// usage is volume.Local.Usage.
func (s *Storage) usage(e *entry) (int64, error) {
	r := e.record()
	return s.measure(e.Name, func(alive func()) (int64, error) { return s.local.Usage(r, alive) })
}

// allocated is volume.Local.Allocated.
func (s *Storage) allocated(name string) (int64, error) {
	return s.measure(name, func(alive func()) (int64, error) { return s.local.Allocated(name, alive) })
}

// measure walks through a volume for as long as that gets on.
func (s *Storage) measure(name string, walk func(alive func()) (int64, error)) (int64, error) {
	if err := s.guard.Check(s.Path(name)); err != nil {
		return 0, err
	}

	var size int64
	err := s.guard.Run(s.Path(name), slowLimit, func(alive func()) (err error) { size, err = walk(alive); return err })
	if fstimeout.Is(err) {
		return 0, err
	}
	return size, err
}

// holdsData is volume.Local.HoldsData. What does not answer may hold some.
func (s *Storage) holdsData(name string) bool {
	return s.guard.Check(s.Path(name)) != nil || s.local.HoldsData(name)
}
