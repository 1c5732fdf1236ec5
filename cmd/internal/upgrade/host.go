package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// Host is a machine's data, as seen by the program that is installed there.
type Host struct {
	DataRoot string
	ExecRoot string
	Programs string // the directory with an unpacked daemon of each release
	Version  string // of this program
	Group    string // whose members may use the daemon
}

// release is the content of release.json.
type release struct {
	Protocol   int    `json:"protocol"`
	Version    string `json:"version"`
	Program    string `json:"program,omitempty"` // the path of its daemon, which tells the builds of one version apart
	Migrations int    `json:"migrations"`        // how many of the host's migrations its files have had
}

// Order is a switch that the user has asked for.
type Order struct {
	At      time.Time     `json:"at"`
	Timeout time.Duration `json:"timeout"`           // how long the new daemon waits for a healthy cluster
	Without []string      `json:"without,omitempty"` // the names of the hosts that are not waited for
	Unit    string        `json:"unit,omitempty"`    // systemd's, which is restarted at the time; empty if the user starts the daemon

	AllowPlainText bool `json:"allowPlainText,omitempty"` // see migrate.Cluster; the leader's order decides

	Protocol int `json:"protocol"` // of the program that the order is for
	Starts   int `json:"starts"`   // how often its daemon has been started
}

func (h Host) releaseFile() string { return filepath.Join(h.DataRoot, "release.json") }
func (h Host) stateFile() string   { return filepath.Join(h.DataRoot, "state.db") }
func (h Host) clusterDir() string  { return filepath.Join(h.DataRoot, "cluster") }
func (h Host) switchDir() string   { return filepath.Join(h.DataRoot, "upgrade") }
func (h Host) orderFile() string   { return filepath.Join(h.switchDir(), "order.json") }
func (h Host) promiseFile() string { return filepath.Join(h.switchDir(), "promise.json") }
func (h Host) failureFile() string { return filepath.Join(h.switchDir(), "failure") }
func (h Host) waitingFile() string { return filepath.Join(h.ExecRoot, api.WaitingFile) }

func (h Host) ownRelease() release {
	program, _ := os.Executable() // without it, other builds' programs stay
	return release{Protocol: node.Protocol, Version: h.Version, Program: program, Migrations: migrate.HostMigrations()}
}

// dataRelease returns the release that the host's data belongs to. That is this program's if there is no data.
func (h Host) dataRelease() (release, error) {
	var recorded release
	isRecorded, err := readJSON(h.releaseFile(), &recorded)
	isRecorded = isRecorded && err == nil
	if isRecorded && recorded.Protocol >= node.Protocol {
		return recorded, nil
	}

	// The host's own node record names the daemon that has run last, which is also one that knows no release.json. But it may have
	// been on probation. If the record is damaged, opening the cluster says so.
	var cluster struct{ Self node.Node }
	found, err := readJSON(statedir.Dir(h.clusterDir()).StateFile(), &cluster)
	hasSelf := found && err == nil && cluster.Self.ID != ""
	switch {
	case errors.Is(err, fs.ErrPermission):
		return release{}, err
	case hasSelf && (!isRecorded || cluster.Self.Protocol < node.Protocol):
		return release{Protocol: cluster.Self.Protocol, Version: cluster.Self.Version, Migrations: recorded.Migrations}, nil
	case isRecorded:
		return recorded, nil
	case exists(h.stateFile()):
		return release{Protocol: node.Protocol}, nil
	}
	return h.ownRelease(), nil
}

// otherHosts returns the names of the cluster's other hosts.
func (h Host) otherHosts() (names []string, err error) {
	var cluster struct {
		Self  node.Node
		Nodes []node.Node
	}
	_, err = readJSON(statedir.Dir(h.clusterDir()).StateFile(), &cluster)
	for _, n := range cluster.Nodes {
		if n.ID != cluster.Self.ID {
			names = append(names, n.Name)
		}
	}
	return names, err
}

// order returns the switch that is ordered for this program, or nil.
func (h Host) order() *Order {
	var order Order
	if found, err := readJSON(h.orderFile(), &order); !found || err != nil || order.Protocol != node.Protocol {
		return nil
	}
	return &order
}

// hasPromised reports whether the leader may have counted on this host. It then goes back only through Switch.mayGoBack.
func (h Host) hasPromised() bool { return exists(h.promiseFile()) }

// Status says how far the host is on its way to this program's release.
func (h Host) Status() (api.SwitchStatus, error) {
	order := h.order() // before the release, because the order is removed after the release has changed
	data, err := h.dataRelease()
	if err != nil {
		return api.SwitchStatus{}, err
	}

	others, _ := h.otherHosts() // it only chooses words
	status := api.SwitchStatus{Installed: h.Version, Version: data.Version, Alone: len(others) == 0}
	if order != nil {
		status.At = order.At
	}

	switch isOwn := data.Protocol == node.Protocol; {
	case isOwn && order == nil:
		status.State = api.SwitchDone
	case isOwn:
		status.State = api.SwitchMigrating
	case order == nil:
		failure, _ := os.ReadFile(h.failureFile()) // there is none before the first switch
		status.State = api.SwitchWaiting
		status.Failure = string(failure)
	case order.Starts == 0:
		status.State = api.SwitchArmed
	default:
		status.State = api.SwitchProbation
	}
	return status, nil
}

// abandon ends the switch, so that the previous release's daemon runs from the next start on.
func (h Host) abandon(reason string) error {
	_ = atomicfile.Write(h.failureFile(), []byte(reason)) // the log has the reason too, and the disk may be full
	if err := statedir.RemoveFile(h.orderFile()); err != nil {
		return fmt.Errorf("end the switch: %w", err)
	}
	return errors.Join(statedir.RemoveFile(h.promiseFile()), syncDir(h.switchDir()))
}

func readJSON(file string, v any) (found bool, err error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, json.Unmarshal(text, v)
}

func writeJSON(file string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, text)
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func syncDir(name string) error {
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
