package volumes

import (
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/volume"
)

// UsageOn returns the bytes that containers' data takes on the disk of the daemon's directory: volumes by name, and the directories that
// running containers write to by path. It leaves out what cannot be measured.
func (v *Volumes) UsageOn(dataRoot string) (volumes, directories map[string]int64) {
	volumes, directories = map[string]int64{}, map[string]int64{}
	var disk unix.Stat_t
	if unix.Stat(dataRoot, &disk) != nil {
		return volumes, directories
	}
	measure := func(dir string) int64 {
		var st unix.Stat_t
		if v.guard.Do(dir, func() error { return unix.Stat(dir, &st) }) != nil || st.Dev != disk.Dev {
			return 0
		}
		size, _ := v.Storage.PathSize(dir) // 0 after an error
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
func (v *Volumes) writableBinds() (outermost []string) {
	sources := map[string]bool{}
	for _, r := range v.Runs.running() {
		for _, m := range writable(&r.spec) {
			if m.Type == mount.TypeBind && m.Source != "/" {
				sources[m.Source] = true
			}
		}
	}
	for _, source := range slices.Sorted(maps.Keys(sources)) {
		if !slices.ContainsFunc(outermost, func(outer string) bool { return isWithin(source, outer) }) {
			outermost = append(outermost, source)
		}
	}
	return outermost
}

func isWithin(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
