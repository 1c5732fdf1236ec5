// Package exitlog keeps a week of the exits of this host's replicas that nobody has asked for. A record has the program's last lines,
// which may hold secrets. So it stays on this host, as the logs do, and is never written to the cluster's store.
//
// Each record is a small file of its own, so that a crash loop rewrites little, and a power cut can damage only the latest records.
package exitlog

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

const (
	// MaxRecords bounds a host's records, of which each takes a few kilobytes.
	MaxRecords = 500
	// maxPerService keeps one service from pushing out the records of the others.
	maxPerService = 50
	// loopGap is the longest time between two exits of one crash loop.
	loopGap = 10 * time.Minute
	// maxPerLoop keeps a crash loop with changing codes from pushing out its own first record.
	maxPerLoop = 5
)

// LastLines returns the last n lines of a container's output, without those before a time.
type LastLines func(ctx context.Context, container string, since time.Time, n int) []string

// Log holds the records of one host.
type Log struct {
	dir       string
	lastLines LastLines

	mu      sync.Mutex
	records []record // in the order in which they were made
}

type record struct {
	api.ReplicaExit
	file string
}

// Open reads the records in a directory, and removes the files that are damaged.
func Open(dir string, lastLines LastLines) *Log {
	l := &Log{dir: dir, lastLines: lastLines}
	entries, _ := os.ReadDir(dir) // the first record creates it
	for _, entry := range entries {
		r := record{file: filepath.Join(dir, entry.Name())}
		text, err := os.ReadFile(r.file)
		if err != nil {
			continue
		}
		if filepath.Ext(r.file) != ".json" || json.Unmarshal(text, &r.ReplicaExit) != nil {
			_ = os.Remove(r.file) // the next daemon tries again
			continue
		}
		l.records = append(l.records, r)
	}
	slices.SortFunc(l.records, func(a, b record) int { return a.First.Compare(b.First) })
	return l
}

// Add records one exit with its container's last lines. An exit that is already recorded is ignored.
// If the file cannot be written, the record still lasts as long as the daemon.
func (l *Log) Add(ctx context.Context, exit api.ReplicaExit) error {
	previous := l.lastExitOf(exit.Container)
	if previous.Equal(exit.Time) {
		return nil
	}
	if previous.After(exit.Time) { // the clock was set back
		previous = time.Time{}
	}
	exit.Log = untrusted.Log(l.lastLines(ctx, exit.Container, previous, untrusted.MaxLogLines))
	exit.Count = 1
	exit.First = exit.Time

	// The files are written without the lock, so that a disk that hangs does not hold up List.
	added, dropped := l.insert(exit)
	return errors.Join(removeFiles(dropped), added.write())
}

func (l *Log) lastExitOf(container string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Backward(l.records) {
		if r.Container == container {
			return r.Time
		}
	}
	return time.Time{}
}

// insert returns the record that has the exit, and those that have made room for it.
func (l *Log) insert(exit api.ReplicaExit) (added record, dropped []record) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if loop := l.loopOf(exit); loop != nil {
		exit.Count += loop.Count
		exit.First = loop.First
		loop.ReplicaExit = exit
		return *loop, nil
	}

	added = record{ReplicaExit: exit, file: filepath.Join(l.dir, rand.Text()+".json")}
	l.records = append(l.records, added)
	return added, l.drop(nil)
}

// loopOf returns the record of the crash loop that an exit continues, or nil. A loop's first exit keeps a record of its own,
// because it often has the cause, and the later ones only its consequence. An exit with another code or reason gets one too.
func (l *Log) loopOf(exit api.ReplicaExit) *record {
	var own []*record // the newest first
	for i, r := range slices.Backward(l.records) {
		if r.Service == exit.Service && r.Slot == exit.Slot {
			own = append(own, &l.records[i])
		}
	}

	isClose := func(a, b time.Time) bool { return a.Sub(b).Abs() <= loopGap }
	if len(own) == 0 || !isClose(own[0].Time, exit.Time) {
		return nil
	}

	length := 1 // of the loop, in records
	for length < len(own) && isClose(own[length].Time, own[length-1].First) {
		length++
	}
	isFirst := length == 1 && own[0].Count == 1
	isAlike := own[0].Code == exit.Code && own[0].Reason == exit.Reason
	if !isFirst && isAlike || length >= maxPerLoop {
		return own[0]
	}
	return nil
}

// drop forgets the records of some stacks, and those beyond the limits. It returns them. l.mu must be held.
func (l *Log) drop(stacks []string) (dropped []record) {
	var kept []record
	perService := map[string]int{}
	for _, r := range slices.Backward(l.records) {
		isBeyondLimits := time.Since(r.Time) > api.StatsKept || len(kept) == MaxRecords || perService[r.Service] == maxPerService
		if isBeyondLimits || slices.Contains(stacks, r.Stack) {
			dropped = append(dropped, r)
			continue
		}
		kept = append(kept, r)
		perService[r.Service]++
	}
	slices.Reverse(kept)
	l.records = kept
	return dropped
}

// Prune removes the records of some stacks, and those that are older than a week.
func (l *Log) Prune(removedStacks []string) error {
	l.mu.Lock()
	dropped := l.drop(removedStacks)
	l.mu.Unlock()
	return removeFiles(dropped)
}

// List returns the records that a request asks for, the oldest first.
func (l *Log) List(req api.ExitsRequest) (exits []api.ReplicaExit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if exit, isWanted := req.Select(r.ReplicaExit); isWanted {
			exits = append(exits, exit)
		}
	}
	return exits
}

// write does not sync, because the replica's restart waits for it.
func (r record) write() error {
	text, err := json.Marshal(r.ReplicaExit)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(r.file), 0o700); err != nil {
		return err
	}

	// An update may run two containers of one replica, which can exit at the same time.
	temporary := r.file + "." + rand.Text()
	if err := os.WriteFile(temporary, text, 0o600); err != nil {
		_ = os.Remove(temporary) // it may not exist
		return err
	}
	return os.Rename(temporary, r.file)
}

func removeFiles(records []record) (errs error) {
	for _, r := range records {
		if err := os.Remove(r.file); !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}
