package overview

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// This file finds out what each stack takes of a host, and of all hosts together.

const (
	// stackDisksKept is the shortest time for which a host reuses a measurement of its stacks' files.
	stackDisksKept = 10 * time.Second
	// stackDisksOld is the age from which such a measurement is marked as old.
	stackDisksOld = time.Hour
)

// StackDisk is the space that a stack's files take on one host.
type StackDisk struct {
	Size      uint64 `json:"size"`
	IsPartial bool   `json:"isPartial,omitempty"` // some files could not be measured
}

// StackDisks is one measurement of all stacks on a host.
type StackDisks struct {
	ByStack map[string]StackDisk `json:"byStack,omitempty"` // has every stack that had a container
	IsOld   bool                 `json:"isOld,omitempty"`

	started time.Time
}

// stackDisks returns the latest measurement, or nil before the first has ended. It starts another if that is outdated. t.mu must be held.
func (t *Reporter) stackDisks(ctx context.Context, containers []Container) *StackDisks {
	if t.MeasureStackDisks == nil {
		return nil
	}

	if m := t.stackMeasurement; m == nil || areStackDisksOutdated(m, containers) {
		t.stackMeasurement = startMeasurement(ctx, m, func(ctx context.Context) *StackDisks {
			started := time.Now()
			byStack, err := t.MeasureStackDisks(ctx)
			if err != nil {
				return nil
			}
			return &StackDisks{ByStack: byStack, started: started}
		})
	}

	latest := t.stackMeasurement.latest()
	if latest == nil {
		return nil
	}
	return &StackDisks{ByStack: latest.ByStack, IsOld: time.Since(latest.started) > stackDisksOld}
}

func areStackDisksOutdated(m *measurement[*StackDisks], containers []Container) bool {
	if !m.isDone() {
		return false
	}

	age := time.Since(m.ended)
	isOfNewStack := func(c Container) bool {
		_, isMeasured := m.result.ByStack[c.Stack]
		return c.Stack != "" && !isMeasured
	}
	if m.result != nil && slices.ContainsFunc(containers, isOfNewStack) {
		return age >= m.took*changingShare
	}
	return age >= max(stackDisksKept, m.took*steadyShare)
}

// StackShare is what a stack takes of one host.
type StackShare struct {
	Load
	Disk StackDisk
}

// StackShares returns the share of each stack that has containers or files on the host. The report must have been made with Request.Usage.
func (f *Report) StackShares() map[string]StackShare {
	shares := map[string]StackShare{}
	for _, c := range f.Containers {
		if c.Stack == "" {
			continue
		}

		share := shares[c.Stack]
		share.Disk.IsPartial = true // unless it is in the measurement
		if usage, isMeasured := f.Usage[c.ID]; isMeasured && c.Running() {
			share.Load = share.Plus(Load{Usage: usage, Counted: 1})
		} else if c.Running() {
			share.Uncounted++
		}
		shares[c.Stack] = share
	}

	if f.StackDisks != nil {
		for stack, disk := range f.StackDisks.ByStack {
			share := shares[stack]
			share.Disk = disk
			shares[stack] = share
		}
	}
	return shares
}

// StackUsage implements server.OverviewBackend.
func (o *Overview) StackUsage(ctx context.Context) []api.StackUsage {
	usage := o.Watch(ctx).StackUsage
	return slices.SortedFunc(maps.Values(usage), func(a, b api.StackUsage) int { return strings.Compare(a.Stack, b.Stack) })
}

// sumStackUsage adds up the hosts' shares of each stack that has services.
func sumStackUsage(v View) map[string]api.StackUsage {
	sums := map[string]api.StackUsage{}
	for _, h := range v.Hosts {
		if h.Witness() {
			continue
		}

		var shares map[string]StackShare
		if h.Report != nil {
			shares = h.Report.StackShares()
		}
		volumes := v.volumeNamesOn(h)
		for stack, isPlaced := range v.stacksPlacedOn(h) {
			sum := sums[stack]
			sum.Stack = stack
			share, isReported := shares[stack]
			// The cluster's state lacks the volumes' labels, so their names must do.
			mayHaveFiles := isPlaced || slices.ContainsFunc(volumes, func(name string) bool { return strings.HasPrefix(name, stack+"_") })

			switch {
			case !h.IsHeard():
				if mayHaveFiles || isReported || h.Report == nil {
					sum.MissingHosts = append(sum.MissingHosts, h.Name)
					sum.DiskMissingHosts = append(sum.DiskMissingHosts, h.Name)
				}
			case h.Worker && !isPlaced:
				// A worker must not inflate the figures of a stack that it was not given. But its claim may be true, as for a one-off.
				if share.Counted+share.Uncounted > 0 {
					sum.MissingHosts = append(sum.MissingHosts, h.Name)
				}
				if share.Disk != (StackDisk{}) {
					sum.DiskMissingHosts = append(sum.DiskMissingHosts, h.Name)
				}
			default:
				addShare(&sum, share, h, mayHaveFiles)
			}
			sums[stack] = sum
		}
	}
	return sums
}

// addShare adds what a host has reported of a stack. mayHaveFiles is set if the cluster's state suggests that the stack has files there.
func addShare(sum *api.StackUsage, share StackShare, h Host, mayHaveFiles bool) {
	sum.Memory += share.Memory
	sum.Cores += share.Cores
	if share.Uncounted > 0 {
		sum.MissingHosts = append(sum.MissingHosts, h.Name)
	}

	disks := h.Report.StackDisks
	sum.Disk += share.Disk.Size
	if share.Disk.IsPartial || disks == nil && mayHaveFiles {
		sum.DiskMissingHosts = append(sum.DiskMissingHosts, h.Name)
	}
	if disks != nil && disks.IsOld && (share.Disk.Size > 0 || mayHaveFiles) {
		sum.DiskIsOld = true
	}
}

// stacksPlacedOn tells for each stack whether the managers have put one of its replicas on a host, or tied one to data there.
func (v View) stacksPlacedOn(h Host) map[string]bool {
	isBound := map[string]bool{} // by service
	bindings := slices.Clone(v.Directories)
	for _, volume := range v.Volumes {
		bindings = append(bindings, volume.Bindings...)
	}
	for _, b := range bindings {
		if b.NodeID == h.ID {
			isBound[b.Service] = true
		}
	}

	isPlaced := map[string]bool{}
	for _, s := range v.Services {
		if s.Stack != "" {
			hasReplica := slices.ContainsFunc(s.Replicas, func(r servicestatus.Replica) bool { return r.Host == h.Name })
			isPlaced[s.Stack] = isPlaced[s.Stack] || hasReplica || isBound[s.Name]
		}
	}
	return isPlaced
}

// volumeNamesOn lists a host's volumes, without those that have moved away.
func (v View) volumeNamesOn(h Host) (names []string) {
	for _, volume := range v.Volumes {
		if volume.Host.ID == h.ID && volume.MovedTo == "" {
			names = append(names, volume.Name)
		}
	}
	return names
}
