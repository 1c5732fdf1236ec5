package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// A volume is abandoned if a user has removed or excluded it, or has removed its services. Even its newest default snapshot then yields to
// disk space; see room.go. A backup host cannot tell such a volume from one whose host is lost, so the leader tells it.

// abandonedInterval is how often the leader names the abandoned volumes. No host remembers them, because a service may return.
const abandonedInterval = time.Minute

// announceAbandoned lets the default snapshots of abandoned volumes yield, in the background.
func (l *leaderLoop) announceAbandoned(ctx context.Context, v *view, now time.Time) {
	if now.Before(l.abandonedDueAt) || l.isAnnouncing.Swap(true) {
		return
	}
	l.abandonedDueAt = now.Add(abandonedInterval)

	var failing []string
	for _, sched := range v.defaults {
		if sched.Failure != "" {
			failing = append(failing, sched.Volume)
		}
	}
	l.running.Go(func() {
		defer l.isAnnouncing.Store(false)
		for _, host := range xslices.Filter(v.Nodes, transfer.IsUp) {
			abandoned := xslices.Filter(host.Snapshots, func(snap object.Snapshot) bool {
				return snap.DefaultCount > 0 && v.isAbandoned(lineageOf(snap))
			})
			if len(abandoned) == 0 {
				continue
			}
			if _, err := callHost(ctx, l.Coordinator, callYield, host, yieldRequest{Abandoned: abandoned, Failing: failing}); err != nil {
				l.cfg.Log.Debug("cannot let the copies of removed data yield", "node", host.ID, "err", err)
			}
		}
	})
}

// isAbandoned is false unless every host that may have the volume is up. Otherwise the snapshots may be all that is left of the data.
func (v *view) isAbandoned(l lineage) bool {
	hosts := []object.Node{v.nodeByName(newestOf(v.trustedSnapshotsOf(l)).Source)}
	for _, binding := range v.bindingsOf(l) {
		hosts = append(hosts, v.Node(binding.Node))
	}
	for _, inst := range v.instances() {
		if inst.lineage() == l {
			hosts = append(hosts, inst.node)
		}
	}
	if slices.ContainsFunc(hosts, func(host object.Node) bool { return !transfer.IsUp(host) }) {
		return false
	}

	isMounted := len(v.mountsOfLineage(l)) > 0 && !v.isExcluded(l)
	return !isMounted && !v.isMountedDirectory(l.name) && v.schedules[l.name] == nil
}

// isMountedDirectory reports whether a volume's name stands for a path that a service mounts, and does not exclude. The name decides,
// because a directory that was lost comes back with a new lineage.
func (v *view) isMountedDirectory(name string) bool {
	for _, service := range v.Services {
		for _, given := range service.Mounts() {
			m := ServiceMount{Mount: given, Service: service}
			if m.Type == mount.TypeBind && m.directoryVolume() == name && !m.isExcluded() {
				return true
			}
		}
	}
	return false
}

// refusal is a default snapshot for which this host had no room.
type refusal struct {
	names        []string // of its volumes
	growth, size int64    // the least and the most bytes that it needs
}

func (s *snapshotStore) noteRefusal(latest refusal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = slices.DeleteFunc(s.refused, func(earlier refusal) bool { return slices.Equal(earlier.names, latest.names) })
	s.refused = append(s.refused, latest)
}

// roomForRefused returns how many bytes to free above the margin, for a snapshot that this host has refused and no other has taken.
// It passes over a snapshot that would not fit even without the abandoned volumes.
func (s *snapshotStore) roomForRefused(req yieldRequest) (size int64) {
	if len(req.Abandoned) == 0 {
		return 0
	}
	s.mu.Lock()
	refused := s.refused
	s.refused = nil
	s.mu.Unlock()

	for _, r := range refused {
		if !slices.ContainsFunc(r.names, func(name string) bool { return slices.Contains(req.Failing, name) }) {
			continue
		}
		newest, older := s.measure(s.repositoriesOf(req.Abandoned))
		if s.checkRoom(api.CopyDefault, max(0, r.growth-newest-older)) == nil {
			size = max(size, r.size+2*writeSlack)
		}
	}
	return size
}
