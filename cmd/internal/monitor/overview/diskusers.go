package overview

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file finds out what takes the space of a disk that is nearly full. That visits every file, so it runs in the background, and seldom.

const (
	// measureWait is how long a report waits for a measurement that it has started.
	measureWait = askTimeout / 2
	// measureTimeout bounds a measurement.
	measureTimeout = 10 * time.Minute
	// Measurements may take a 10th of the time while the disk's usage changes, and otherwise a 100th.
	changingShare = 10
	steadyShare   = 100
)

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

// diskMeasurement is one search for DiskUsers. The fields below done are set once that is closed.
type diskMeasurement struct {
	usedBytes uint64    // at its start
	previous  DiskUsers // counts until it is done
	done      chan struct{}

	result DiskUsers
	ended  time.Time
	took   time.Duration
}

// diskUsers returns the latest result, and starts another measurement if that is outdated. t.mu must be held.
func (t *Reporter) diskUsers(ctx context.Context, disk DiskHealth) DiskUsers {
	if t.ListDiskUsers == nil || !disk.LacksBytes(disk.Threshold) {
		return DiskUsers{}
	}

	m := t.measurement
	if m == nil || m.isOutdated(disk) {
		m = &diskMeasurement{usedBytes: disk.UsedBytes, done: make(chan struct{})}
		if t.measurement != nil {
			m.previous = t.measurement.result
		}
		t.measurement = m
		go m.run(context.WithoutCancel(ctx), t.ListDiskUsers)

		select {
		case <-m.done:
		case <-time.After(measureWait):
		}
	}
	if m.isDone() {
		return m.result
	}
	return m.previous
}

func (m *diskMeasurement) run(ctx context.Context, list func(context.Context) []DiskUser) {
	defer close(m.done)
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	start := time.Now()
	users := list(ctx)
	m.ended = time.Now()
	m.took = m.ended.Sub(start)
	if len(users) == 0 || ctx.Err() != nil {
		return
	}

	m.result.Largest = slices.MaxFunc(users, func(a, b DiskUser) int { return cmp.Compare(a.Size, b.Size) })
	m.result.Unknown = int64(m.usedBytes) //nolint:gosec // no disk is that large
	for _, user := range users {
		m.result.Unknown -= user.Size
	}
}

func (m *diskMeasurement) isDone() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

func (m *diskMeasurement) isOutdated(disk DiskHealth) bool {
	if !m.isDone() {
		return false
	}
	age := time.Since(m.ended)
	change := max(disk.UsedBytes, m.usedBytes) - min(disk.UsedBytes, m.usedBytes)
	if change > disk.UsedBytes/largeUserShare {
		return age >= m.took*changingShare
	}
	// On a full disk, one user takes the space that another frees, and the usage stays the same.
	return age >= m.took*steadyShare
}
