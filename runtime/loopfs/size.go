package loopfs

import (
	"errors"
	"fmt"

	"github.com/minictl/minictl/runtime/diskspace"
)

const (
	minHeadroom = 2 << 30
	// sizeStep is the unit of all sizes.
	sizeStep = 64 << 20
)

// headroom returns how much free space a file system should have. New data needs that space, and so does overwriting a
// file that shares its blocks with a copy-on-write clone.
func headroom(used int64) int64 { return max(minHeadroom, used/2) }

// SizeFor returns the size of a new file system for some bytes of data.
func SizeFor(data int64) int64 { return (data + headroom(data)) / sizeStep * sizeStep }

// growthFor returns how many bytes to add to a file system. Growth never leaves the file system with more free space
// than the disk. So headroom cannot fill the disk, and the file system is nearly full only if the disk is.
func growthFor(used, free, freeOnDisk int64) int64 {
	if free >= headroom(used)/2 {
		return 0
	}
	// Each added byte is taken from the disk that holds the file, so half of the difference makes the free spaces
	// equal.
	return max(0, min(headroom(used)-free, (freeOnDisk-free)/2)) / sizeStep * sizeStep
}

// GrowIfNeeded enlarges a mounted file system that has used up half of its headroom. It returns the bytes that are then free.
func (fs FileSystem) GrowIfNeeded() (free int64, err error) {
	m, err := fs.openMounted()
	if err != nil {
		return 0, err
	}
	defer m.close()

	// On some kernels before 5.19, fstrim(8) may make holes in the file, although discards are disabled on its loop
	// device. With a size of 0, allocate only fills such holes.
	if err := allocate(m.file, 0); err != nil {
		return 0, err
	}

	free, total, innerErr := diskspace.Available(diskspace.Of(fd(m.root)))
	freeOnDisk, _, diskErr := diskspace.Available(diskspace.Of(fd(m.file)))
	if err := errors.Join(innerErr, diskErr); err != nil {
		return 0, err
	}

	growth := growthFor(total-free, free, freeOnDisk)
	if growth == 0 {
		return free, nil
	}
	if err := m.grow(growth); err != nil {
		return free, fmt.Errorf("enlarge %s: %w", fs.File, err)
	}
	return free + growth, nil
}
