//go:build linux

package logs

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Options select entries of a log.
type Options struct {
	// Since and Until bound Entry.Time, both inclusive; zero: no bound. A
	// follower ends when Until has passed.
	Since, Until time.Time
	// Tail is the number of last lines to begin with: negative all, 0 none.
	Tail int
	// Follow keeps reading as entries are written.
	Follow bool
	// Done is closed when the writer has finished; a follower then reads to the end and stops. It may be nil.
	Done <-chan struct{}
	// Idle, if set, is called before a follower waits for more entries, so that the caller can flush.
	Idle func()
	// Opened, if set, is called once the files are open. From then on, their removal takes nothing from the reader.
	Opened func()
}

// Read yields the entries of the log in dir, oldest first. A missing directory is an empty log. Cancelling ctx ends the
// sequence without an error.
func Read(ctx context.Context, dir string, o Options) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		r := &reader{dir: dir, opts: o}
		defer r.close()
		if err := r.run(ctx, yield); err != nil {
			yield(Entry{}, err)
		}
	}
}

// reader goes through the files of one log.
type reader struct {
	dir   string
	opts  Options
	files []*cursor // the file that is being read, followed by the newer ones
}

// errStop ends the reading without an error: ctx is done, or the caller has left its loop.
var errStop = errors.New("reader stopped")

func (r *reader) run(ctx context.Context, yield func(Entry, error) bool) error {
	// Watch before the first read, so that no write is missed.
	var wake *waker
	if r.opts.Follow {
		wake = newWaker(r.dir, r.opts.Until)
		defer wake.close()
	}

	if err := r.position(); err != nil {
		return err
	}
	if r.opts.Opened != nil {
		r.opts.Opened()
	}

	for {
		// Check before reading, so that the last drain sees everything written before Done was closed.
		last := !r.opts.Follow || wake.over(r.opts.Done)
		err := r.drain(ctx, yield)
		if errors.Is(err, errStop) {
			return nil
		}
		if err != nil || last {
			return err
		}

		if r.opts.Idle != nil {
			r.opts.Idle()
		}
		if !wake.wait(ctx, r.opts.Done) {
			return nil
		}
	}
}

// position opens the files and finds where the tail begins.
func (r *reader) position() error {
	var err error
	if r.files, err = openNewer(r.dir, nil); err != nil {
		return err
	}

	if r.opts.Tail < 0 {
		return nil
	}

	t := tail{want: r.opts.Tail}
	for i := len(r.files) - 1; i >= 0; i-- {
		done, err := t.scan(r.files[i])
		if err != nil {
			return err
		}
		if done {
			for _, c := range r.files[:i] {
				c.f.Close()
			}
			r.files = r.files[i:]
			return nil
		}
		r.files[i].off = 0
	}
	return nil
}

// drain yields everything that is in the files now.
func (r *reader) drain(ctx context.Context, yield func(Entry, error) bool) error {
	for {
		if len(r.files) > 0 {
			if err := r.drainFile(ctx, r.files[0], yield); err != nil {
				return err
			}
		}

		if len(r.files) <= 1 {
			n, err := r.more()
			if err != nil || n == 0 {
				return err
			}
			// A newer file exists. Read the current one once more, for entries written just before the rotation.
			continue
		}

		r.files[0].f.Close()
		r.files = r.files[1:]
	}
}

// more looks for files newer than the current one.
func (r *reader) more() (int, error) {
	var cur *cursor
	if len(r.files) > 0 {
		cur = r.files[0]
	}
	newer, err := openNewer(r.dir, cur)
	r.files = append(r.files, newer...)
	return len(newer), err
}

func (r *reader) drainFile(ctx context.Context, c *cursor, yield func(Entry, error) bool) error {
	if c.times != nil && c.times.isOutside(r.opts) {
		return nil
	}
	if err := c.unpack(); err != nil {
		return err
	}

	hasPeriod := r.opts.hasPeriod()
	if hasPeriod && c.index != "" {
		c.gaps, c.index = readGaps(c.index, r.opts), ""
	}

	var clock timeReader
	for ctx.Err() == nil {
		c.skipGap()
		line, err := c.next()
		if err != nil || line == nil {
			return err
		}

		// An entry after Until does not end the reading, because the clock may have stepped back later.
		if hasPeriod {
			if at, ok := clock.timeOf(line); !ok || !r.opts.includes(at) {
				continue
			}
		}

		e, err := decode(line)
		if err != nil {
			continue // a crash of the machine can leave rubbish behind
		}
		if !yield(e, nil) {
			break
		}
	}
	return errStop
}

func (r *reader) close() {
	for _, c := range r.files {
		c.f.Close()
	}
}

// A reader that races with the renames of a rotation retries. A gap in the numbers that persists was left by a crash,
// and is ignored.
const (
	openRetries    = 300
	openRetryDelay = time.Millisecond
)

// openNewer opens a consistent set of the files newer than cur, oldest first. If cur is nil it opens all.
func openNewer(dir string, cur *cursor) ([]*cursor, error) {
	for try := 0; ; try++ {
		last := try == openRetries
		found, settled, err := openOnce(dir, cur)
		if err != nil || settled || last {
			return found, err
		}
		for _, c := range found {
			c.f.Close()
		}
		<-time.After(openRetryDelay)
	}
}

// openOnce is one attempt of openNewer. settled reports that no rotation interfered: the numbers have no gap, and each
// name still refers to the opened file.
func openOnce(dir string, cur *cursor) (found []*cursor, settled bool, err error) {
	numbers, err := rotated(dir)
	if err != nil {
		return nil, false, err
	}

	settled = true
	for i, n := range numbers {
		settled = settled && n == i
		c, err := openLog(filepath.Join(dir, numbered(n)))
		if errors.Is(err, os.ErrNotExist) {
			settled = false
			continue
		}
		if err != nil {
			for _, c := range found {
				c.f.Close()
			}
			return nil, false, err
		}

		if cur != nil && cur.id == c.id {
			c.f.Close()
			break
		}
		c.index = indexPath(dir, n)
		found = append(found, c)
	}

	for _, c := range found {
		now, err := os.Stat(c.f.Name())
		settled = settled && err == nil && os.SameFile(now, c.info)
	}

	// List the files again if all were opened. A rotation between the listing and the first open would have moved the
	// oldest file to a number that was not listed.
	if settled && len(found) == len(numbers) {
		now, err := rotated(dir)
		settled = err == nil && slices.Equal(now, numbers)
	}

	slices.Reverse(found)
	return found, settled, nil
}

// rotated returns the numbers of a log's files, newest (0) first.
func rotated(dir string) ([]int, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	var out []int
	for _, e := range entries {
		rest, ok := strings.CutPrefix(e.Name(), fileName)
		n := 0
		if ok && rest != "" {
			n, err = strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(rest, "."), gzSuffix))
			if err != nil || numbered(n) != strings.TrimSuffix(e.Name(), gzSuffix) {
				continue
			}
		}
		if ok {
			out = append(out, n)
		}
	}

	slices.Sort(out)
	return slices.Compact(out), nil // during compression a file exists in both forms
}
