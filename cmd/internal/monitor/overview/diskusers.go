package overview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file finds out what takes the space of a disk that is nearly full. That visits every file, so it runs in the background, and seldom.

// DiskUserKind says what a DiskUser is.
type DiskUserKind string

// The values of DiskUserKind.
const (
	DiskUserLog       DiskUserKind = "log"       // of a container
	DiskUserContainer DiskUserKind = "container" // its files outside volumes
	DiskUserVolume    DiskUserKind = "volume"
	DiskUserCopies    DiskUserKind = "copies"    // of a volume
	DiskUserDirectory DiskUserKind = "directory" // a bind mount's source
	DiskUserImages    DiskUserKind = "images"    // all of them
)

// DiskUser is something that takes space on the disk of the data root.
type DiskUser struct {
	Kind DiskUserKind `json:"kind"`
	Name string       `json:"name,omitempty"`
	Size int64        `json:"size"`
	Log  api.LogUsage `json:"log,omitzero"` // for DiskUserLog
}

// DiskUsers says what takes a disk's space.
type DiskUsers struct {
	Largest DiskUser `json:"largest"`
	Unknown int64    `json:"unknown,omitempty"` // the bytes of no DiskUser, such as the system's
}

// diskUsers returns the latest result, and starts another measurement if that is outdated. t.mu must be held.
func (t *Reporter) diskUsers(ctx context.Context, disk DiskHealth) DiskUsers {
	if t.ListDiskUsers == nil || !disk.LacksBytes(disk.Threshold) {
		return DiskUsers{}
	}

	if t.diskMeasurement == nil || t.areDiskUsersOutdated(disk) {
		t.measuredBytes = disk.UsedBytes
		t.diskMeasurement = startMeasurement(ctx, t.diskMeasurement, func(ctx context.Context) DiskUsers {
			return t.measureDiskUsers(ctx, disk.UsedBytes)
		})
	}
	return t.diskMeasurement.latest()
}

func (t *Reporter) measureDiskUsers(ctx context.Context, usedBytes uint64) (result DiskUsers) {
	users := t.ListDiskUsers(ctx)
	if len(users) == 0 || ctx.Err() != nil {
		return result
	}

	result.Largest = slices.MaxFunc(users, func(a, b DiskUser) int { return cmp.Compare(a.Size, b.Size) })
	result.Unknown = int64(usedBytes) //nolint:gosec // no disk is that large
	for _, user := range users {
		result.Unknown -= user.Size
	}
	return result
}

func (t *Reporter) areDiskUsersOutdated(disk DiskHealth) bool {
	m := t.diskMeasurement
	if !m.isDone() {
		return false
	}
	age := time.Since(m.ended)
	change := max(disk.UsedBytes, t.measuredBytes) - min(disk.UsedBytes, t.measuredBytes)
	if change > disk.UsedBytes/largeUserShare {
		return age >= m.took*changingShare
	}
	// On a full disk, one user takes the space that another frees, and the usage stays the same.
	return age >= m.took*steadyShare
}
