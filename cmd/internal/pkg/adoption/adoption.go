// Package adoption keeps a host's record of the compose projects that minictl adopt has moved from Docker, or is moving. The command
// writes the record before each step, and so can be repeated after any interruption. The daemon only reads it.
package adoption

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/atomicfile"
)

// FileName is the record's name in minictl's data root.
const FileName = "adoptions.json"

const version = 1

// State is how far a Move has come.
type State string

// The states, in the order of a move and its undoing.
const (
	Copying   State = "copying"   // Docker serves, and minictl's volumes are incomplete
	Stopping  State = "stopping"  // Docker's containers may have stopped, and may lack their restart policy
	Deploying State = "deploying" // minictl's volumes are complete, and its services may run
	Adopted   State = "adopted"
	Returning State = "returning" // the stacks may be gone, and Docker's volumes are incomplete
	Starting  State = "starting"  // Docker's volumes are complete, and its containers may run
	Returned  State = "returned"
)

// MinictlHasData reports whether minictl's volumes have the current data. Otherwise Docker's have.
func (s State) MinictlHasData() bool { return s == Deploying || s == Adopted || s == Returning }

// NeedsDockerStarted reports whether neither engine may serve, and the shortest way to end that leads to Docker.
func (s State) NeedsDockerStarted() bool { return s == Stopping || s == Returning || s == Starting }

// Move is the move of some projects that belong together.
type Move struct {
	Projects   []string    `json:"projects"`
	State      State       `json:"state"`
	DockerRoot string      `json:"dockerRoot"`
	Networks   []string    `json:"networks,omitempty"`
	Containers []Container `json:"containers,omitempty"`
	Volumes    []Volume    `json:"volumes,omitempty"`
	// Checks are those that passed before the engine that served was stopped.
	Checks []Check `json:"checks,omitempty"`
	// Boot is the kernel's boot ID when the volumes got their fingerprints.
	Boot string `json:"boot,omitempty"`
}

// Container is one of Docker's containers, as it was before the move.
type Container struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Project string `json:"project"`
	Service string `json:"service"`
	Slot    int    `json:"slot"` // its place among the service's containers, from 1

	Runs       bool   `json:"runs,omitempty"`
	Restarting bool   `json:"restarting,omitempty"` // it is between two runs, and so is not deployed
	StartedAt  string `json:"startedAt,omitempty"`  // as Docker reports it
	Restart    string `json:"restart,omitempty"`
	MaxRetries int    `json:"maxRetries,omitempty"`
	// Compose is docker compose's command line for the container's files, up to the verb.
	Compose string `json:"compose,omitempty"`
	// DependsOn has compose's condition for each service of the project that must start first.
	DependsOn map[string]string `json:"dependsOn,omitempty"`
}

// Volume is a pair of volumes that stand for each other in the two engines.
type Volume struct {
	Name string `json:"name"`
	Dir  string `json:"dir,omitempty"`
	// Created is as minictl reports it. It tells this volume from a later one of the same name.
	Created string `json:"created,omitempty"`

	DockerName    string `json:"dockerName"`
	DockerDir     string `json:"dockerDir"`
	DockerCreated string `json:"dockerCreated,omitempty"`

	// These name one mount of the volume, by which it is found after either engine has replaced its containers.
	Project string `json:"project"`
	Service string `json:"service"`
	Slot    int    `json:"slot"`
	Target  string `json:"target"`

	// Fingerprint describes Dir at a time when DockerDir had the same files. It is empty if there was no such time.
	Fingerprint string `json:"fingerprint,omitempty"`
	// DockerFingerprint describes DockerDir after the move's last copy. It is empty once a copy back has begun.
	DockerFingerprint string `json:"dockerFingerprint,omitempty"`
	// KeepAs is the path to which DockerDir is renamed before it is overwritten, because it has data that Dir lacks.
	KeepAs string `json:"keepAs,omitempty"`
}

// PathToKeep returns a value for KeepAs.
func (v Volume) PathToKeep(now time.Time) string {
	return v.DockerDir + ".before-undo-" + now.UTC().Format("20060102-150405")
}

// Check is a published TCP port, or a site behind one.
type Check struct {
	Address string `json:"address"`
	Site    string `json:"site,omitempty"` // the host name to request over HTTP
	TLS     bool   `json:"tls,omitempty"`
	Status  int    `json:"status,omitempty"` // of the site's answer
}

// String returns the port or the site, for a message.
func (c Check) String() string {
	if c.Site == "" {
		return c.Address
	}
	return c.Site + " on " + c.Address
}

// HasVolume reports whether one of minictl's volumes belongs to the move.
func (m *Move) HasVolume(name string) bool {
	return slices.ContainsFunc(m.Volumes, func(v Volume) bool { return v.Name == name })
}

// HasStopped reports whether the move has stopped a container, and nobody has started that since.
func (m *Move) HasStopped(id, startedAt string) bool {
	isSame := func(c Container) bool { return c.ID == id && c.StartedAt == startedAt }
	return m.State.MinictlHasData() && slices.ContainsFunc(m.Containers, isSame)
}

// Record is all moves of one host. A project is in at most one of them.
type Record struct {
	Version int    `json:"version"`
	Moves   []Move `json:"moves"`
}

// Load reads the record in a data root. A host without one has an empty record.
func Load(dataRoot string) (Record, error) {
	file := filepath.Join(dataRoot, FileName)
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return Record{}, nil
	}
	if err != nil {
		return Record{}, err
	}

	var r Record
	if err := json.Unmarshal(data, &r); err != nil {
		return Record{}, fmt.Errorf("read %s: %w", file, err)
	}
	if r.Version != version {
		return Record{}, fmt.Errorf("read %s: it has version %d, which only a later minictl knows", file, r.Version)
	}
	return r, nil
}

// Of returns the move of a project, or nil.
func (r Record) Of(project string) *Move {
	i := slices.IndexFunc(r.Moves, func(m Move) bool { return slices.Contains(m.Projects, project) })
	if i < 0 {
		return nil
	}
	return &r.Moves[i]
}

// HasCurrent reports whether a move has put the current data into one of minictl's volumes.
func (r Record) HasCurrent(volume string) bool {
	return slices.ContainsFunc(r.Moves, func(m Move) bool { return m.State.MinictlHasData() && m.HasVolume(volume) })
}

// HasOutdated reports whether one of minictl's volumes is only what an unfinished or undone move has left.
func (r Record) HasOutdated(volume string) bool {
	isListed := slices.ContainsFunc(r.Moves, func(m Move) bool { return m.HasVolume(volume) })
	return isListed && !r.HasCurrent(volume)
}

// FingerprintAtUndo returns the Fingerprint that a finished undo has recorded for one of minictl's volumes, or "".
func (r Record) FingerprintAtUndo(volume string) string {
	for _, m := range r.Moves {
		i := slices.IndexFunc(m.Volumes, func(v Volume) bool { return v.Name == volume })
		if i >= 0 && m.State == Returned {
			return m.Volumes[i].Fingerprint
		}
	}
	return ""
}

// With returns a record in which move has replaced the earlier moves of its projects.
func (r Record) With(move Move) Record {
	out := Record{Version: version}
	for _, other := range r.Moves {
		isTaken := func(project string) bool { return slices.Contains(move.Projects, project) }
		other.Projects = slices.DeleteFunc(slices.Clone(other.Projects), isTaken)
		if len(other.Projects) > 0 {
			out.Moves = append(out.Moves, other)
		}
	}
	out.Moves = append(out.Moves, move)
	return out
}

// Save durably replaces the record in a data root.
func (r Record) Save(dataRoot string) error {
	data, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dataRoot, FileName), data)
}
