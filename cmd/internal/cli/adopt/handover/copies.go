package handover

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
)

const (
	// shortPass is the duration of a pass after which another would not shorten the last one noticeably.
	shortPass = time.Second
	maxPasses = 5
	// parallelCopies bounds the volumes that are copied at once.
	parallelCopies = 4
)

// copies are the volumes that are being copied in one direction.
type copies struct {
	scratch string
	all     []volumeCopy
}

type volumeCopy struct {
	name   string
	sender *mirror.Sender
	to     string
}

// add begins a copy, whose first pass replaces all files in the directory to.
func (cs *copies) add(name, from, to string) {
	cs.all = append(cs.all, volumeCopy{name: name, sender: mirror.NewSender(from, cs.scratch), to: to})
}

func (cs *copies) has(name string) bool {
	return slices.ContainsFunc(cs.all, func(c volumeCopy) bool { return c.name == name })
}

func (cs *copies) close() {
	for _, c := range cs.all {
		c.sender.Close()
	}
}

// catchUp copies volumes that are in use, and repeats that for as long as it makes the next pass shorter.
func (cs *copies) catchUp(ctx context.Context) error {
	var previous time.Duration
	for range maxPasses {
		began := time.Now()
		if err := cs.pass(ctx); err != nil {
			return err
		}
		took := time.Since(began)
		if hasStalled := previous > 0 && took > previous*3/4; took < shortPass || hasStalled {
			break
		}
		previous = took
	}
	return nil
}

// pass copies what has changed since the last pass. If nothing writes meanwhile, the copies are then exact and on disk.
func (cs *copies) pass(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelCopies)
	for _, c := range cs.all {
		group.Go(func() error {
			if err := diskspace.Keep(ctx, diskspace.At(c.to), c.pass); err != nil {
				return fmt.Errorf("copy volume %s to %s: %w", c.name, c.to, err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (c volumeCopy) pass(ctx context.Context) error {
	r, w := io.Pipe()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		w.CloseWithError(c.sender.Send(ctx, w, func(int) {})) // Receive returns that error
	}()

	err := mirror.Receive(r, c.to)
	r.CloseWithError(err)
	<-sent
	return err
}

// Fingerprint returns a text that changes whenever anything in a directory does, or "" if the directory cannot be read.
func Fingerprint(dir string) string {
	sum := sha256.New()
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		fmt.Fprintf(sum, "%q %d %d %d\n", path, st.Ino, st.Size, st.Ctim.Nano())
		return nil
	})
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// setAside durably renames a directory, unless an earlier call has, and leaves an empty one in its place.
func setAside(dir, keepAs string) error {
	if _, err := os.Lstat(keepAs); errors.Is(err, fs.ErrNotExist) {
		if err := os.Rename(dir, keepAs); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	return errors.Join(parent.Sync(), parent.Close())
}
