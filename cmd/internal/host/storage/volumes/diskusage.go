package volumes

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/runtime/volume"
)

// UsageOn returns the bytes that containers' data takes on the disk of the daemon's directory: volumes by name, and the directories that
// running containers write to by path. It leaves out what cannot be measured.
func (v *Volumes) UsageOn(dataRoot string) (volumes, directories map[string]int64) {
	volumes, directories = map[string]int64{}, map[string]int64{}
	measure := func(dir string) int64 {
		size, _ := v.sizeOnDiskOf(dataRoot, dir) // 0 after an error
		return size
	}

	for _, e := range v.table.all() {
		switch record := e.record(); {
		case volume.Portable(record.Options):
		case record.Reflinks:
			volumes[e.Name], _ = v.Storage.usage(e) // the size of its file system's file
		case record.Options["device"] != "":
			volumes[e.Name] = measure(record.Options["device"])
		default:
			volumes[e.Name] = measure(v.Storage.Path(e.Name))
		}
	}

	for _, source := range v.writableBinds() {
		// The daemon's own directory is measured part by part.
		if !isWithin(source, dataRoot) && !isWithin(dataRoot, source) {
			directories[source] = measure(source)
		}
	}
	return volumes, directories
}

// writableBinds returns the sources of the running containers' writable bind mounts, except those inside another.
func (v *Volumes) writableBinds() []string {
	var sources []string
	for _, r := range v.Runs.running() {
		for _, m := range writable(&r.spec) {
			if m.Type == mount.TypeBind && m.Source != "/" {
				sources = append(sources, m.Source)
			}
		}
	}
	return outermost(sources)
}

// outermost returns each directory once, except those inside another.
func outermost(directories []string) (kept []string) {
	for _, dir := range slices.Sorted(slices.Values(directories)) {
		if !slices.ContainsFunc(kept, func(outer string) bool { return isWithin(dir, outer) }) {
			kept = append(kept, dir)
		}
	}
	return kept
}

func isWithin(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
