package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/minictl/minictl/netdriver"
)

// record holds everything needed to run DEL for an endpoint. It is on disk from before ADD until DEL succeeds, so it
// outlives the daemon, the network and the sandbox.
type record struct {
	Endpoint  netdriver.EndpointID `json:"endpoint"`
	Network   netdriver.NetworkID  `json:"network"`
	Name      string               `json:"name"`      // the network's name
	Container string               `json:"container"` // the ID passed to ADD; 12 digits in old records
	Interface string               `json:"interface"`
	Sandbox   string               `json:"sandbox"` // path of the network namespace; empty after a failed DEL
	Options   map[string]string    `json:"options"` // the network's options
	Args      capabilityArgs       `json:"wishes"`
	Result    json.RawMessage      `json:"result,omitempty"` // of ADD; empty if ADD did not complete
	// The default gateways observed after ADD, used if the result has none.
	Gateway  netip.Addr `json:"gateway,omitzero"`
	Gateway6 netip.Addr `json:"gateway6,omitzero"`
}

func (d *Driver) recordDir() string { return filepath.Join(d.dir, "endpoints") }

func (d *Driver) recordPath(id netdriver.EndpointID) string {
	return filepath.Join(d.recordDir(), filepath.Base(string(id))+".json")
}

// tempPrefix starts the name of a record that is being written.
const tempPrefix = ".new-"

// save writes a record atomically.
func (d *Driver) save(r *record) (err error) {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(d.recordDir(), 0o700); err != nil {
		return err
	}

	f, err := os.CreateTemp(d.recordDir(), tempPrefix+"*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()

	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("keep endpoint %s: %w", r.Endpoint, err)
	}
	return os.Rename(f.Name(), d.recordPath(r.Endpoint))
}

// load returns an endpoint's record, or nil if there is none.
func (d *Driver) load(id netdriver.EndpointID) (*record, error) {
	b, err := os.ReadFile(d.recordPath(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := &record{}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", d.recordPath(id), err)
	}
	return r, nil
}

func (d *Driver) forget(id netdriver.EndpointID) error {
	err := os.Remove(d.recordPath(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// records returns the matching records, ordered by endpoint ID. An unreadable record is an error.
func (d *Driver) records(matches func(*record) bool) ([]*record, error) {
	entries, err := os.ReadDir(d.recordDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var out []*record
	for _, f := range entries {
		id, ok := strings.CutSuffix(f.Name(), ".json")
		if !ok {
			continue // a temporary file of save
		}
		r, err := d.load(netdriver.EndpointID(id))
		if err != nil {
			return nil, err
		}
		if r != nil && matches(r) {
			out = append(out, r)
		}
	}

	slices.SortFunc(out, func(a, b *record) int { return strings.Compare(string(a.Endpoint), string(b.Endpoint)) })
	return out, nil
}

// Disown deletes all records without running DEL. It also deletes libcni's cache, because GC would run DEL for the
// cached endpoints. It is for a cloned host, whose recorded endpoints belong to the original host.
func (d *Driver) Disown() error { return os.RemoveAll(d.dir) }
