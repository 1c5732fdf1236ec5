// Package statedir defines the directory in which a host keeps its cluster state, and reads and writes cluster.json.
// Callers serialize writes.
package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// Dir is the path of the state directory.
type Dir string

// StateFile returns the path of the file that holds the State.
func (d Dir) StateFile() string { return d.join("cluster.json") }

// OwnRecords returns the path of this host's endpoint records; see package endpointsync.
func (d Dir) OwnRecords() string { return d.join("records.json") }

// RemoteRecords returns the path of the other hosts' endpoint records; see package endpointsync.
func (d Dir) RemoteRecords() string { return d.join("others.json") }

// Identity returns the directory of this host's key and certificates; see package identity.
func (d Dir) Identity() string { return d.join("identity") }

// Raft returns the directory of the raft replica.
func (d Dir) Raft() string { return d.join("raft") }

// ExternalReplica returns the path of the replica of an external store; see package journal.
func (d Dir) ExternalReplica() string { return d.join("store.json") }

// Feed returns the path of a worker's share of the store; see package feed.
func (d Dir) Feed() string { return d.join("feed.json") }

// Keyring returns the path of the keys that seal secrets; see package keyring.
func (d Dir) Keyring() string { return d.join("sealing.json") }

// Stash returns the path of the objects saved from a part of a split cluster that this host has given up; see package
// takeover.
func (d Dir) Stash() string { return d.join("before.json") }

// Clock returns the path of the last wall clock time that this host took to be right; see package clocks.
func (d Dir) Clock() string { return d.join("clock") }

// Machine returns the path of the hardware identifiers of this machine and of known clones of members; see package
// clones. Reset keeps this file.
func (d Dir) Machine() string { return d.join("machine.json") }

// Dropped returns the path of the services that a worker has lost by rejoining a recovered cluster which does not know
// them. The daemon writes the file.
func (d Dir) Dropped() string { return d.join("dropped.json") }

func (d Dir) join(name string) string { return filepath.Join(string(d), name) }

// Load reads cluster.json. Without that file it returns the state of a new cluster of one.
func (d Dir) Load() (State, error) {
	b, err := os.ReadFile(d.StateFile())
	if errors.Is(err, fs.ErrNotExist) {
		return freshState(), nil
	}
	if err != nil {
		return State{}, fmt.Errorf("read cluster state: %w", err)
	}

	st, err := decodeState(b)
	if err != nil {
		return State{}, fmt.Errorf("read %s: %w", d.StateFile(), err)
	}
	if st.Reset {
		return d.Reset()
	}
	return st, nil
}

// Save replaces cluster.json atomically and durably.
func (d Dir) Save(st State) error {
	b, err := json.MarshalIndent(st, "", "\t")
	if err != nil {
		return fmt.Errorf("encode cluster state: %w", err)
	}
	return atomicfile.Write(d.StateFile(), b)
}

// MarkReset makes the next Load reset the directory, unless Save is called first. It guards changes to several files,
// so that a crash cannot leave half a member.
func (d Dir) MarkReset() error { return d.Save(State{Version: Version, Reset: true}) }

// Reset deletes all state and returns that of a new cluster of one.
func (d Dir) Reset() (State, error) {
	if err := d.MarkReset(); err != nil {
		return State{}, err
	}

	err := errors.Join(
		os.RemoveAll(d.Raft()),
		RemoveFile(d.ExternalReplica()),
		RemoveFile(d.Feed()),
		identity.Remove(d.Identity()),
		RemoveFile(d.OwnRecords()),
		RemoveFile(d.RemoteRecords()),
		RemoveFile(d.Stash()),
		RemoveFile(d.Dropped()),
		RemoveFile(d.Keyring()),
	)
	if err != nil {
		return State{}, fmt.Errorf("forget the cluster: %w", err)
	}

	st := freshState()
	return st, d.Save(st)
}

// RemoveFile removes a file if it exists.
func RemoveFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
