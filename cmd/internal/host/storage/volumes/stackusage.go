package volumes

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/volume"
)

// StackUsage returns the bytes of each stack's data, and the stacks of whose data some could not be measured. That data is in the volumes
// with the stack's label, and in the volumes of no stack and the directories that its containers can write to. As in UsageOn, a
// directory counts only on the disk of the daemon's directory.
func (v *Volumes) StackUsage(dataRoot string, containers []container.Summary) (sizes map[string]int64, isPartial map[string]bool) {
	writers := map[string][]string{}     // stacks, by volume
	directories := map[string][]string{} // by stack
	for _, c := range containers {
		stack := c.Labels[api.LabelStack]
		for _, m := range c.Mounts {
			switch {
			case stack == "" || !m.RW:
			case m.Type == mount.TypeBind:
				directories[stack] = append(directories[stack], m.Source)
			case m.Type == mount.TypeVolume && !slices.Contains(writers[m.Name], stack):
				writers[m.Name] = append(writers[m.Name], stack)
			}
		}
	}

	sizes, isPartial = map[string]int64{}, map[string]bool{}
	add := func(stack string, size int64, err error) {
		sizes[stack] += size
		if err != nil {
			isPartial[stack] = true
		}
	}

	for _, e := range v.table.all() {
		record := e.record()
		stacks := writers[e.Name]
		if owner := record.Labels[api.LabelStack]; owner != "" {
			stacks = []string{owner}
		}

		switch device := record.Options["device"]; {
		case len(stacks) == 0 || volume.Portable(record.Options) || record.MovedTo != "": // what a move leaves behind is a copy
		case device != "":
			for _, stack := range stacks {
				directories[stack] = append(directories[stack], device)
			}
		default:
			size, err := v.volumeSize(e)
			for _, stack := range stacks {
				add(stack, size, err)
			}
		}
	}

	for stack, all := range directories {
		// The daemon's own directory is measured part by part.
		outside := slices.DeleteFunc(all, func(dir string) bool { return isWithin(dir, dataRoot) || isWithin(dataRoot, dir) })
		for _, dir := range outermost(outside) {
			size, err := v.sizeOnDiskOf(dataRoot, dir)
			add(stack, size, err)
		}
	}
	return sizes, isPartial
}

// volumeSize returns the disk space of a volume without a device.
func (v *Volumes) volumeSize(e *entry) (int64, error) {
	if e.record().Reflinks {
		return v.Storage.usage(e) // the size of its file system's file
	}
	return v.Storage.allocated(e.Name)
}

// sizeOnDiskOf returns the disk space of a directory. It returns 0 for a missing path, a file, or another disk than dataRoot's.
func (v *Volumes) sizeOnDiskOf(dataRoot, dir string) (int64, error) {
	var disk, st unix.Stat_t
	if err := unix.Stat(dataRoot, &disk); err != nil {
		return 0, err
	}

	err := v.guard.Do(dir, func() error { return unix.Stat(dir, &st) })
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return 0, nil
	case err != nil:
		return 0, err
	case st.Dev != disk.Dev || st.Mode&unix.S_IFMT != unix.S_IFDIR:
		return 0, nil
	}
	return v.Storage.PathSize(dir)
}
