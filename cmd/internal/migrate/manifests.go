package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

// Before protocol 8, a volume's manifest was stored as labels. These stay in the records, for an upgrade that goes back. A record with a
// manifest is never converted again, because its labels may be outdated by then.

// Volume brings the record of a volume in a backup to today's form.
func Volume(v *volume.Volume) {
	if v.Manifest.IsZero() {
		v.Manifest = manifest.FromLabels(v.Labels)
	}
}

// addManifests is Volume for a host's volumes, for those of an unfinished transfer, and for those in its copies.
func addManifests(_ context.Context, h Host) error {
	if err := editRecords(h.State, state.Volumes, addManifest); err != nil {
		return err
	}
	err := editRecords(h.State, state.Arrivals, func(receipt rawFields) bool { return receipt.editList("pending", addManifest) })
	if err != nil {
		return err
	}

	dir := filepath.Join(h.Root, "copies")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		if path := filepath.Join(dir, entry.Name()); filepath.Ext(path) == ".json" && !entry.IsDir() {
			if err := addManifestsToCopy(path); err != nil {
				return fmt.Errorf("convert the record of a copy: %w", err)
			}
		}
	}
	return nil
}

func addManifestsToCopy(path string) error {
	data, err := os.ReadFile(path)
	var record rawFields
	isReadable := err == nil && json.Unmarshal(data, &record) == nil // the daemon reports the others
	if !isReadable || !record.editList("volumes", addManifest) {
		return nil
	}
	data, _ = json.Marshal(record) // it has just been decoded
	return atomicfile.Write(path, data)
}

func addManifest(record rawFields) (isChanged bool) {
	var labels map[string]string
	_ = json.Unmarshal(record["labels"], &labels) // most volumes have none
	converted := manifest.FromLabels(labels)
	if record["manifest"] != nil || converted.IsZero() {
		return false
	}
	record["manifest"], _ = json.Marshal(converted) // it holds only strings and numbers
	return true
}

// markCreatedSubpaths sets "createSubpath" on the containers' mounts that have a label for that.
func markCreatedSubpaths(_ context.Context, h Host) error {
	return editRecords(h.State, state.Containers, func(record rawFields) (isChanged bool) {
		spec, _ := decodeTree(record["spec"])
		for _, mount := range spec.list("mounts") {
			if mount.at("labels").text("io.minictl.bind.create-subpath") != "" && mount["createSubpath"] == nil {
				mount["createSubpath"] = true
				isChanged = true
			}
		}
		record["spec"] = spec.encode()
		return isChanged
	})
}
