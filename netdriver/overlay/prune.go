package overlay

import (
	"context"
	"errors"
	"fmt"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Present returns the first 10 digits of the ID of each network that has a namespace on this host.
func (d *Driver) Present() ([]string, error) {
	names, err := sandbox.List(d.dir)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, name := range names {
		if id, ok := networkOf(name); ok {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// Prune removes the overlay networks that are not in keep. They are left over from a crash, or were removed while the
// daemon was down.
func (d *Driver) Prune(_ context.Context, keep []netdriver.NetworkID) error {
	present, err := d.Present()
	if err != nil {
		return fmt.Errorf("prune networks: %w", err)
	}

	kept := make(map[string]bool)
	for _, id := range keep {
		kept[d.file(id)] = true
	}

	var errs []error
	for _, id := range present {
		file := d.file(netdriver.NetworkID(id))
		if kept[file] {
			continue
		}
		if err := d.removeNamespace(file); err != nil {
			errs = append(errs, fmt.Errorf("prune network %s: %w", id, err))
		}
	}
	return errors.Join(errs...)
}

// networkOf extracts the ID from a namespace's file name. ok is false for a namespace that is not ours.
func networkOf(name string) (id string, ok bool) {
	if len(name) != len(filePrefix)+fileDigits || name[:len(filePrefix)] != filePrefix {
		return "", false
	}
	id = name[len(filePrefix):]
	for _, r := range id {
		if (r < '0' || r > '9') && (r < 'a' || r > 'f') {
			return "", false
		}
	}
	return id, true
}
