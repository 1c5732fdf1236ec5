// Package logarchive keeps the logs of a host's replicas after their containers have been removed.
//
// The cluster keeps only a replica's last few containers, and none of a service that a rollback has removed. Without the
// archive, a crash loop would erase its own cause.
//
// The archive is a directory of segments. A segment is a rotated log with the consecutive runs of one replica in one
// release, so a night of crashes takes one segment.
package logarchive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/logs"
)

// The limits of the archive.
const (
	maxAge = 7 * 24 * time.Hour // since a segment was last added to
	// MaxSegments and maxBytes bound a host's whole archive.
	MaxSegments = 500
	maxBytes    = 500e6
	// maxLines bounds the work for one container, whose log may have no limit.
	maxLines = 100_000

	fileBytes       = 10e6
	filesPerSegment = 3
)

const (
	idPrefix   = "archived-"
	recordFile = "segment.json"
)

// Origin says whose output a segment holds.
type Origin struct {
	Stack     string `json:"stack"`
	Service   string `json:"service"` // name
	ServiceID string `json:"serviceID"`
	Slot      int    `json:"slot,omitempty"`
	Release   string `json:"release,omitempty"` // see api.Release.ID
}

// Run is the life of one container.
type Run struct {
	Container string        `json:"container"` // ID
	Duration  time.Duration `json:"duration"`
	// FollowsGap is set if an earlier run of the replica has yet to be archived.
	FollowsGap bool `json:"-"`
}

// beginsCrashLoop reports whether a short run follows a long one.
func beginsCrashLoop(previous, next Run) bool {
	return previous.Duration >= 10*time.Minute && next.Duration < time.Minute
}

// Segment describes one log in the archive.
type Segment struct {
	ID string `json:"id"`
	Origin
	LastRun  Run       `json:"lastRun"`
	LastLine time.Time `json:"lastLine"`
	Updated  time.Time `json:"updated"`
}

// Archive is one host's archive. It is safe for concurrent use.
type Archive struct {
	root string
	mu   sync.Mutex // held while segments are written or removed

	// records caches the segments' records, because each removal of a container lists them.
	recordsMu sync.Mutex
	records   map[string]Segment // by ID
}

// New returns the archive in a directory, which is created when it is first needed.
func New(root string) *Archive { return &Archive{root: root, records: map[string]Segment{}} }

// Dir returns the directory of a segment's log. ok is false if id does not have the form of a segment's ID.
func (a *Archive) Dir(id string) (dir string, ok bool) {
	return filepath.Join(a.root, id), strings.HasPrefix(id, idPrefix) && id == filepath.Base(id)
}

// Segments returns the segments, the most recently updated first. One whose record is unreadable has only an ID.
func (a *Archive) Segments() []Segment {
	a.recordsMu.Lock()
	defer a.recordsMu.Unlock()

	entries, _ := os.ReadDir(a.root) // missing until the first segment
	present := map[string]Segment{}
	var segments []Segment
	for _, entry := range entries {
		segment, isValid := a.records[entry.Name()]
		if !isValid {
			segment, isValid = a.readRecord(entry.Name())
		}
		if isValid {
			present[segment.ID] = segment
		}
		segments = append(segments, segment)
	}
	a.records = present

	slices.SortFunc(segments, func(x, y Segment) int { return y.Updated.Compare(x.Updated) })
	return segments
}

// readRecord returns a segment without a date, which expires at once, if the record is unreadable.
func (a *Archive) readRecord(id string) (segment Segment, isValid bool) {
	record, err := os.ReadFile(filepath.Join(a.root, id, recordFile))
	isValid = err == nil && json.Unmarshal(record, &segment) == nil
	segment.ID = id
	return segment, isValid
}

// Add copies the end of a stopped container's log from logDir into the archive.
func (a *Archive) Add(ctx context.Context, origin Origin, run Run, logDir string) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	segments := a.Segments()
	if slices.ContainsFunc(segments, func(s Segment) bool { return s.LastRun.Container == run.Container }) {
		return nil // an earlier daemon ended before it had removed the container
	}
	firstLine, hasLines := firstLineTime(ctx, logDir)
	if !hasLines {
		return nil
	}
	if err := diskspace.Grow(diskspace.At(logDir)); err != nil {
		return err
	}

	// Readers need a segment's runs to be consecutive, but containers can be removed in any order.
	slices.SortFunc(segments, func(x, y Segment) int { return y.LastLine.Compare(x.LastLine) })
	i := slices.IndexFunc(segments, func(s Segment) bool { return s.Origin == origin && s.LastLine.Before(firstLine) })

	// A crash loop gets a segment of its own, so that its output cannot rotate its cause away.
	segment := Segment{ID: idPrefix + run.Container, Origin: origin}
	if i >= 0 && !run.FollowsGap && !beginsCrashLoop(segments[i].LastRun, run) {
		segment = segments[i]
	}

	lastLine, err := appendLog(ctx, filepath.Join(a.root, segment.ID), logDir)
	if err != nil {
		return fmt.Errorf("copy log: %w", err)
	}
	segment.LastRun = run
	segment.LastLine = lastLine
	segment.Updated = time.Now().UTC()
	return a.save(segment)
}

func firstLineTime(ctx context.Context, logDir string) (at time.Time, ok bool) {
	for entry, err := range logs.Read(ctx, logDir, logs.Options{Tail: -1}) {
		return entry.Time, err == nil
	}
	return time.Time{}, false
}

// appendLog adds the end of one log to another, and returns the time of the last line.
func appendLog(ctx context.Context, toDir, fromDir string) (last time.Time, err error) {
	writer, err := logs.NewWriter(toDir, logs.Limits{MaxSize: fileBytes, MaxFiles: filesPerSegment}, nil)
	if err != nil {
		return last, err
	}

	for entry, err := range logs.Read(ctx, fromDir, logs.Options{Tail: maxLines}) {
		if err != nil {
			return last, errors.Join(err, writer.Close())
		}
		writer.Write(entry.Stream, entry.Line, entry.Time)
		last = entry.Time
	}
	return last, writer.Close()
}

// save replaces a segment's record. Like the logs themselves, it is not synced.
func (a *Archive) save(segment Segment) error {
	record, err := json.Marshal(segment)
	if err != nil {
		return err
	}

	path := filepath.Join(a.root, segment.ID, recordFile)
	if err := os.WriteFile(path+".new", record, 0o600); err != nil {
		return err
	}

	a.recordsMu.Lock()
	defer a.recordsMu.Unlock()
	delete(a.records, segment.ID)
	return os.Rename(path+".new", path)
}

// Prune removes the segments of the given stacks, and the oldest of the others until the archive is within its limits.
func (a *Archive) Prune(removedStacks []string) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	var errs []error
	var count int
	var total int64
	for _, segment := range a.Segments() {
		dir := filepath.Join(a.root, segment.ID)
		isWanted := time.Since(segment.Updated) < maxAge && !slices.Contains(removedStacks, segment.Stack)
		if isWanted {
			count++
			total += dirSize(dir)
		}
		if !isWanted || count > MaxSegments || total > maxBytes {
			errs = append(errs, os.RemoveAll(dir))
		}
	}
	return errors.Join(errs...)
}

// Size returns the bytes in the archive.
func (a *Archive) Size() int64 { return dirSize(a.root) }

// StackSizes returns the bytes in each stack's segments.
func (a *Archive) StackSizes() map[string]int64 {
	sizes := map[string]int64{}
	for _, segment := range a.Segments() {
		if segment.Stack != "" {
			sizes[segment.Stack] += dirSize(filepath.Join(a.root, segment.ID))
		}
	}
	return sizes
}

// dirSize returns the size of the files below dir, as far as they can be read.
func dirSize(dir string) (size int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return size
}
