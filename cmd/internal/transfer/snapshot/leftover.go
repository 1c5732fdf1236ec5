package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// A leftover is the read-only volume that a move or a restore has left on a host. This file presents it as one of that host's
// snapshots, so that whatever lists, chooses, restores or removes snapshots needs no rule of its own for it.
//
// The host reads a leftover where it is. It converts the leftover into a stored snapshot, with the same ID, only when the volume's name
// is needed there. Converting at once would write all the data again after each move, often on a disk that is too full for that.

func isLeftover(snap object.Snapshot) bool { return snap.Reason == api.CopyLeftover }

// leftoverGroup has the leftovers on one host that show the same instant, sorted by name.
type leftoverGroup []volume.Instance

// id returns the ID of the group's snapshot.
func (g leftoverGroup) id() string {
	hash := sha256.New()
	for _, leftover := range g {
		fmt.Fprintln(hash, leftover.Name, leftover.ID, leftover.Leftover.Time.UnixNano())
	}
	return hex.EncodeToString(hash.Sum(nil))
}

func (g leftoverGroup) time() time.Time {
	isEarlier := func(a, b volume.Instance) int { return a.Leftover.Time.Compare(b.Leftover.Time) }
	return slices.MaxFunc(g, isEarlier).Leftover.Time
}

// find returns the leftover of that name, or the zero Instance.
func (g leftoverGroup) find(name string) volume.Instance {
	found, _ := object.Node{Volumes: g}.Volume(name)
	return found
}

func (g leftoverGroup) names() (names []string) {
	for _, leftover := range g {
		names = append(names, leftover.Name)
	}
	return names
}

// leftoverGroupOf returns a leftover with the others that were retired with it, and that the same replicas write to.
func (v *view) leftoverGroupOf(inst instance) leftoverGroup {
	writers := xslices.Filter(v.bindingsOf(inst.lineage()), v.mayWrite)
	hasSameWriter := func(binding *object.Binding) bool {
		return v.mayWrite(binding) && slices.ContainsFunc(writers, func(own *object.Binding) bool { return own.Replica == binding.Replica })
	}

	return xslices.Filter(inst.node.Volumes, func(other volume.Instance) bool {
		isRetiredAlike := other.IsCopy() && other.MovedTo == inst.MovedTo && other.Superseded == inst.Superseded
		isRelated := other.Name == inst.Name || slices.ContainsFunc(v.bindingsOf(newLineage(other.Name, other.ID)), hasSameWriter)
		return isRetiredAlike && isRelated
	})
}

// describe returns one of the group's volumes as a snapshot.
func (g leftoverGroup) describe(inst instance) object.Snapshot {
	snap := object.Snapshot{InstanceID: inst.ID, Count: 1, History: volume.History{Serial: inst.Serial}}
	snap.VolumeCopy = api.VolumeCopy{
		ID:       g.id(),
		Volume:   inst.Name,
		Time:     g.time(),
		Source:   inst.node.Name(),
		Host:     inst.node.Name(),
		Size:     inst.Leftover.Size,
		Added:    inst.Leftover.Size,
		Replaced: inst.Superseded,
		Reason:   api.CopyLeftover,
	}
	for _, other := range g {
		snap.TotalSize += other.Leftover.Size
		snap.HasBind = snap.HasBind || other.HasDevice
		if other.Name != inst.Name {
			snap.With = append(snap.With, other.Name)
		}
	}
	return snap
}

// loadCopiesView is loadLiveView with the leftovers among the snapshots. Schedules, the status and backups do without leftovers,
// because old data that nobody has asked for must not make a volume look protected.
func (c *Coordinator) loadCopiesView(ctx context.Context, name string, fresh bool) (*view, error) {
	v, err := c.loadLiveView(ctx, name, fresh)
	if err != nil {
		return nil, err
	}

	v.unconverted = map[storedAt]leftoverGroup{}
	for i := range v.Nodes {
		v.addLeftover(&v.Nodes[i], name)
	}
	for _, host := range v.Nodes {
		for i, snap := range host.Snapshots {
			if isLeftover(snap) {
				host.Snapshots[i].Number = v.numberOfLeftover(snap)
			}
		}
	}
	return v, nil
}

// addSupersededLeftovers adds the leftovers of restores to the snapshots of a host that is up. They have data that no other host has,
// whereas a move's leftover is only an earlier state of a volume that is in service. A directory or a disk of the host stays there.
func (v *view) addSupersededLeftovers(nodeID string) {
	v.unconverted = map[storedAt]leftoverGroup{}
	for i, host := range v.Nodes {
		if host.ID != nodeID || !transfer.IsUp(host) {
			continue
		}
		for _, inst := range host.Volumes {
			if inst.Superseded && inst.IsRemovableCopy() {
				v.addLeftover(&v.Nodes[i], inst.Name)
			}
		}
	}
}

// storedAt identifies a snapshot on one host. After a handover, another host may store the snapshot of a leftover that has stayed.
type storedAt struct{ host, id string }

// leftoversOf returns the leftovers that a snapshot stands for, or nil if its host has converted them or it never was any.
func (v *view) leftoversOf(snap object.Snapshot) leftoverGroup {
	return v.unconverted[storedAt{host: snap.Host, id: snap.ID}]
}

// addLeftover adds a host's leftover of that name, if any, to its snapshots.
func (v *view) addLeftover(host *object.Node, name string) {
	inst := instanceOn(*host, name)
	isConverted := slices.ContainsFunc(host.Snapshots, func(snap object.Snapshot) bool {
		return isLeftover(snap) && snap.InstanceID == inst.ID && !snap.Time.Before(inst.Leftover.Time)
	})
	if !inst.IsCopy() || isConverted {
		return
	}

	group := v.leftoverGroupOf(inst)
	snap := group.describe(inst)
	if transfer.IsUp(*host) {
		host.Snapshots = append(host.Snapshots, snap)
		v.unconverted[storedAt{host: snap.Host, id: snap.ID}] = group
		return
	}

	// A host is often switched off after its volumes have moved. That holds up a restore only if the host has the newest data.
	snap.Number = v.numberOfLeftover(snap)
	isNewest := newestOf(append(v.trustedSnapshotsOf(inst.lineage()), snap)).ID == snap.ID
	if isNewest && v.isTrustedSnapshot(*host, snap) {
		v.reportedSnapshots = append(v.reportedSnapshots, snap)
		if !slices.Contains(v.unreachableHosts, host.Name()) {
			v.unreachableHosts = append(v.unreachableHosts, host.Name())
		}
	}
}

// numberOfLeftover sorts a leftover after the snapshots that were taken before the volume left, and before all others.
func (v *view) numberOfLeftover(leftover object.Snapshot) (number int) {
	for _, snap := range v.knownSnapshots() {
		isEarlier := snap.Time.Before(leftover.Time)
		if snap.History.Serial > 0 && leftover.History.Serial > 0 {
			isEarlier = snap.History.Serial <= leftover.History.Serial
		}
		if order := volume.CompareGenerations(snap.InstanceID, leftover.InstanceID); order != 0 {
			// A restore takes the volume back to an earlier serial.
			isEarlier = order < 0
		}
		if isEarlier && !isLeftover(snap) && lineageOf(snap) == lineageOf(leftover) {
			number = max(number, snap.Number)
		}
	}
	return number
}

// unlistedLeftoverError returns an error if a host has a leftover that is not among the snapshots. Nobody must think that data lost.
func unlistedLeftoverError(hosts []object.Node, matches func(instance) bool) error {
	for _, host := range hosts {
		for _, reported := range host.Volumes {
			if reported.MovedTo != "" && !reported.IsCopy() && matches(instance{node: host, Instance: reported}) {
				return apierror.Conflict("%s has an old copy of %s, but cannot restore it yet. Try again in a minute, or save the data:\n"+
					"    minictl --node %[1]s volume export --force -o %[2]s.tar %[2]s", host.Name(), reported.Name)
			}
		}
	}
	return nil
}

// convertIfReplaced converts the leftovers that a restore would both read and replace. It returns the leftovers that remain to be read.
func (s *session) convertIfReplaced(plan restorePlan) (leftoverGroup, error) {
	group := plan.view.leftoversOf(plan.snapshot)
	if group == nil || plan.target.ID != plan.backupHost.ID || plan.newName != "" {
		return group, nil
	}
	_, err := sendOrder(s, streamConvertLeftovers, plan.target, leftoverOrder{Leftovers: group, SourceName: plan.target.Name()})
	return nil, err
}

// convertIfSplit converts the leftovers on a restore's target, if the restore would replace only some of a group. The others would
// then form a snapshot with another ID than the one that a plan has named.
func (s *session) convertIfSplit(plan restorePlan) {
	isRead := plan.view.leftoversOf(plan.snapshot) != nil && plan.target.ID == plan.backupHost.ID
	for _, name := range plan.names {
		inst := instanceOn(plan.target, name)
		if isRead || !inst.IsRemovableCopy() {
			continue
		}
		group := plan.view.leftoverGroupOf(inst)
		if slices.ContainsFunc(group.names(), func(other string) bool { return !slices.Contains(plan.names, other) }) {
			// A full disk must not prevent the restore, which can save the data that it replaces on another host.
			if err := s.ConvertLeftovers(s.ctx, plan.target.ID, []string{name}, s.progress); err != nil {
				s.cfg.Log.Warn("cannot keep an old volume as a copy", "volume", name, "node", plan.target.ID, "err", err)
			}
		}
	}
}

// ConvertLeftovers frees volume names on a host, by turning the leftovers that have these names into snapshots.
func (c *Coordinator) ConvertLeftovers(ctx context.Context, nodeID string, names []string, progress api.Progress) error {
	for _, name := range names {
		v, err := c.loadLiveView(ctx, name, store.ReadLocal)
		if err != nil {
			return err
		}
		if inst := instanceOn(v.Node(nodeID), name); inst.IsRemovableCopy() {
			if err := c.convertGroup(ctx, inst, v.leftoverGroupOf(inst), progress); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Coordinator) convertGroup(ctx context.Context, inst instance, group leftoverGroup, progress api.Progress) error {
	s := c.newSession(ctx, progress)
	defer s.close()

	host := inst.node
	names := commaList(group.names())
	_, err := sendOrder(s, streamConvertLeftovers, host, leftoverOrder{Leftovers: group, SourceName: host.Name(), MustRemove: inst.Name})
	if err != nil {
		return fmt.Errorf("%s has old data of %s, and cannot keep it as a copy: %w\nIf that data is not needed:\n"+
			"    minictl --node %[1]s volume rm %[4]s", host.Name(), names, err, inst.Name)
	}
	s.printf("The old data of %s is kept on %s as the copy %.12s.", names, host.Name(), group.id())

	c.awaitReport(ctx, host, func(report object.Storage) bool {
		return !instanceOn(object.Node{Volumes: report.Instances}, inst.Name).IsCopy()
	})
	return nil
}
