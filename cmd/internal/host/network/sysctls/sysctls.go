// Package sysctls records which of the host's kernel settings minictl has changed since boot. `daemon --cleanup` undoes these
// changes, and the firewall learns from them whether the host forwards packets only for minictl's sake.
package sysctls

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
)

// fileName is the record's file. It is below the exec root, so it outlasts the daemon and ends with a reboot, as the settings do.
const fileName = "sysctls.json"

// Record holds the values that settings had before minictl changed them. A key for forwarding is in it only if minictl has
// turned that on.
type Record struct {
	ExecRoot string
	// ForwardsAll is the daemon's setting ip-forward-no-drop.
	ForwardsAll bool
}

func forwardingKeys() []string { return []string{nl.Forwarding, nl.Forwarding6} }

// Begin brings the record up to date as a daemon starts.
func (r Record) Begin() error {
	before, err := r.read()
	if err != nil {
		return err
	}

	for _, key := range overlay.Sysctls() {
		if _, isRecorded := before[key]; isRecorded {
			continue
		}
		value, err := nl.Sysctl(key)
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		before[key] = value
	}

	for _, key := range forwardingKeys() {
		if !IsOn(key) { // whoever turns it on next is responsible for it
			delete(before, key)
		}
	}
	return r.write(before)
}

// IsOn reports whether the kernel has a setting, and its value is not 0.
func IsOn(key string) bool {
	value, err := nl.Sysctl(key)
	return err == nil && value != "0"
}

// AddForwarding implements firewall.ForwardingRecord.
func (r Record) AddForwarding(key string) error {
	before, err := r.read()
	if err != nil {
		return err
	}
	before[key] = "0"
	return r.write(before)
}

// IsForwardingOnlyOurs implements firewall.ForwardingRecord.
func (r Record) IsForwardingOnlyOurs(key string) (bool, error) {
	if r.ForwardsAll {
		return false, nil
	}
	before, err := r.read()
	if err != nil {
		return false, err
	}
	return before[key] == "0" && !asksForForwarding("/", key), nil
}

// Restore writes the recorded values back. With keepForwarding it leaves forwarding on, since other programs may need it by now.
func (r Record) Restore(keepForwarding bool) error {
	before, err := r.read()
	if err != nil {
		return err
	}

	keys := overlay.Sysctls()
	if !keepForwarding {
		isConfigured := func(key string) bool { return asksForForwarding("/", key) }
		keys = append(keys, slices.DeleteFunc(forwardingKeys(), isConfigured)...)
	}

	var errs []error
	for _, key := range keys {
		if value, isRecorded := before[key]; isRecorded {
			errs = append(errs, nl.SetSysctl(key, value))
		}
	}
	return errors.Join(errs...)
}

func (r Record) path() string { return filepath.Join(r.ExecRoot, fileName) }

func (r Record) read() (map[string]string, error) {
	before := map[string]string{}
	text, err := os.ReadFile(r.path())
	if errors.Is(err, fs.ErrNotExist) {
		return before, nil // no daemon since boot
	}
	if err != nil {
		return nil, err
	}

	if err := json.Unmarshal(text, &before); err != nil {
		return nil, fmt.Errorf("read %s: %w", r.path(), err)
	}
	return before, nil
}

func (r Record) write(before map[string]string) error {
	text, err := json.Marshal(before)
	if err != nil {
		return err
	}

	// A daemon must start on a full disk, so an unchanged file is not written again.
	if present, err := os.ReadFile(r.path()); err == nil && slices.Equal(present, text) {
		return nil
	}

	temporary := r.path() + ".new"
	if err := os.WriteFile(temporary, text, 0o600); err != nil {
		return fmt.Errorf("record the host's settings: %w", err)
	}
	return os.Rename(temporary, r.path())
}
