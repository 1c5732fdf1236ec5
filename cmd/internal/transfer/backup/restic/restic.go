// Package restic runs the program restic, from version 0.14 on. It knows nothing of clusters.
//
// Credentials reach restic only through its environment, and are removed from all that it prints.
package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	// openTimeout bounds the commands that move no data. Newer versions retry an unreachable server for a quarter of an hour.
	openTimeout = 2 * time.Minute
	// maintenanceTimeout bounds the commands whose progress cannot be seen.
	maintenanceTimeout = 24 * time.Hour
)

// Client runs restic on one repository.
type Client struct {
	Repository
	// Dir is for restic's cache and temporary files. /tmp may be in memory.
	Dir string
	// Hostname is the name in restic's locks, and needs root. It must be unique: restic removes a lock that has its own hostname and an
	// unknown PID, and a prune then deletes the data that the lock's holder is uploading.
	Hostname string
	// NoRetries makes the first failed request an error, for a user who may have mistyped something.
	NoRetries bool
}

// Snapshot is one of restic's snapshots.
type Snapshot struct {
	ID       string    `json:"id"`
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	Paths    []string  `json:"paths"`
	Tags     []string  `json:"tags"`
	// Original is the ID of the snapshot from which restic has made this one, by a repair, a copy or a change of tags.
	Original string `json:"original"`
}

// Saved describes a new snapshot.
type Saved struct {
	SnapshotID string // some versions give only its beginning
	Size       int64
	Added      int64 // the bytes that the repository lacked, before compression
}

// Init creates the repository. restic refuses to overwrite one.
func (c Client) Init(ctx context.Context) error {
	return c.run(ctx, command{args: []string{"init"}, timeout: openTimeout})
}

// Snapshots lists the snapshots with a tag. It takes no lock. With ErrDamaged, it also returns the readable snapshots.
func (c Client) Snapshots(ctx context.Context, tag string) ([]Snapshot, error) {
	var out bytes.Buffer
	var stderr tail
	args := []string{"snapshots", "--no-lock", "--json", "--tag", tag}
	err := c.run(ctx, command{args: args, stdout: &out, stderr: &stderr, timeout: openTimeout})
	if err != nil {
		return nil, err
	}
	all, err := decodeLastLine[[]Snapshot](out.Bytes())
	if err == nil && skippedSnapshot.Match(stderr) { // restic exits with 0 all the same
		err = fmt.Errorf("%w (%s)", ErrDamaged, c.summarize(string(stderr)))
	}
	return all, err
}

// Save stores write's output as a snapshot with one file. If write fails, there is no snapshot. write may be called
// twice, because a locked repository causes a retry.
func (c Client) Save(ctx context.Context, host, file string, tags []string, write func(context.Context, io.Writer) error) (Saved, error) {
	var out bytes.Buffer
	var written int64
	args := append(backupArgs(host, tags), "--stdin", "--stdin-filename", file)
	err := c.runLocking(ctx, command{
		args:    args,
		stdout:  &out,
		timeout: stallTimeout,
		stdin: func(ctx context.Context, w io.Writer) error {
			written = 0
			return write(ctx, Observe(w, func(n int) { written += int64(n) }))
		},
	})
	if err != nil {
		return Saved{}, err
	}
	return decodeSaved(out.Bytes(), written)
}

func backupArgs(host string, tags []string) []string {
	// --force makes restic read all input, rather than reuse a file from an earlier snapshot.
	args := []string{"backup", "--json", "--quiet", "--force", "--host", host}
	for _, tag := range tags { // one argument for all could exceed the kernel's limit
		args = append(args, "--tag", tag)
	}
	return args
}

// decodeSaved reads the output of a backup, and checks that restic has stored size bytes.
func decodeSaved(output []byte, size int64) (Saved, error) {
	summary, err := decodeLastLine[backupSummary](output)
	if err == nil && (summary.SnapshotID == "" || summary.Bytes != size) {
		err = fmt.Errorf("restic has stored %d of %d bytes", summary.Bytes, size)
	}
	return Saved{SnapshotID: summary.SnapshotID, Size: size, Added: summary.Added}, err
}

type backupSummary struct {
	SnapshotID string `json:"snapshot_id"`
	Bytes      int64  `json:"total_bytes_processed"`
	Added      int64  `json:"data_added"`
}

// Dump writes a snapshot's file. It takes no lock, so neither a lost host's lock nor read-only credentials hold a restore up.
func (c Client) Dump(ctx context.Context, snapshotID, file string, w io.Writer) error {
	return c.run(ctx, command{args: []string{"dump", "--no-lock", "--quiet", snapshotID, "/" + file}, stdout: w, timeout: stallTimeout})
}

// Forget removes snapshots, and the data that no other needs.
func (c Client) Forget(ctx context.Context, snapshotIDs []string) error {
	return c.runLocking(ctx, command{args: append([]string{"forget", "--quiet", "--prune"}, snapshotIDs...), timeout: maintenanceTimeout})
}

// Check verifies the repository's structure, and reads a subset of its data, or all for "". It returns ErrDamaged if either has errors.
func (c Client) Check(ctx context.Context, subset string) error {
	read := "--read-data"
	if subset != "" {
		read = "--read-data-subset=" + subset
	}
	return c.runLocking(ctx, command{args: []string{"check", "--quiet", read}, timeout: maintenanceTimeout})
}

// runLocking runs a command that locks the repository. If the repository is locked, it runs restic unlock and retries
// once, because restic never ignores a lock, however old. unlock removes only stale locks: locks of a dead process on
// this host, and locks that were not renewed for 30 minutes.
func (c Client) runLocking(ctx context.Context, cmd command) error {
	err := c.run(ctx, cmd)
	if !errors.Is(err, ErrLocked) {
		return err
	}
	if err := c.run(ctx, command{args: []string{"unlock"}, timeout: openTimeout}); err != nil {
		return err
	}
	return c.run(ctx, cmd)
}

// decodeLastLine decodes a command's result, which some versions print after lines of progress.
func decodeLastLine[T any](output []byte) (result T, err error) {
	output = bytes.TrimSpace(output)
	if err := json.Unmarshal(output[bytes.LastIndexByte(output, '\n')+1:], &result); err != nil {
		return result, fmt.Errorf("cannot understand the output of restic: %w", err)
	}
	return result, nil
}
