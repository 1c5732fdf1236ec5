package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// defaultMonitor is that of --update-monitor.
const defaultMonitor = 5 * time.Second

// VolumeRestore puts a snapshot into service. If ctx ends before the target swaps the volumes, nothing changes.
func (c *Coordinator) VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest, progress api.Progress) error {
	plan, err := c.planRestore(ctx, req)
	if err != nil {
		return err
	}
	progress.Stream(fmt.Sprintf("Restoring %s to %s, from the copy of %s on %s\n",
		commaList(plan.names), plan.target.Name(), plan.snapshot.Time.Format(time.RFC3339), plan.backupHost.Name()))
	return c.runRestore(ctx, plan, req, progress)
}

func (c *Coordinator) runRestore(ctx context.Context, plan restorePlan, req api.VolumeRestoreRequest, progress api.Progress) error {
	if plan.newName != "" {
		return c.runRestoreAs(ctx, plan, progress)
	}
	names := commaList(plan.names)
	targetName := plan.target.Name()

	s := c.newSession(ctx, progress)
	defer s.close()

	s.convertIfSplit(plan)
	restoreID := state.NewID()
	restored, err := s.stageRestore(plan, restoreID)
	if err != nil {
		return apierror.WithNote(fmt.Errorf("cannot restore %s to %s: %w", names, targetName, err), "nothing has changed")
	}

	if err := c.commitRestore(ctx, plan, restoreID, restored); err != nil {
		options := fmt.Sprintf("--at %.12s", plan.snapshot.ID)
		if req.Only {
			options += " --only"
		}
		return fmt.Errorf("the restore of %s to %s was interrupted at its end: %w; repeat it with %s", names, targetName, err, options)
	}
	s.close()
	transfer.UpdatePins(ctx, c.cfg.PinToData, progress)

	// A deploy that follows at once must not take the replaced volumes for the present ones.
	c.awaitReport(ctx, plan.target, func(report object.Storage) bool {
		isMissing := func(vol volume.Volume) bool {
			return instanceOn(object.Node{Volumes: report.Instances}, vol.Name).ID != vol.ID
		}
		return !slices.ContainsFunc(restored, isMissing)
	})

	replicas := s.withoutExcluded(plan.view, plan.restartedReplicas(), plan.target)
	if req.Detach {
		replicas = nil
	}
	if err := s.awaitReplicas(ctx, plan.view, replicas, restored); err != nil {
		return fmt.Errorf("restored %s to %s, but %w", names, targetName, err)
	}
	s.printf("Restored %s to %s.", names, targetName)
	for _, vol := range restored {
		if vol.Manifest.Deployed != "" {
			s.printf("Note: %s keeps the restored files, even if its project has others. "+
				"To go back to the project's, unless a container has written to the volume:\n  minictl deploy %s",
				vol.Name, api.FlagForVolume(serviceSpecs(plan.view.Services), vol.Name))
		}
	}
	return nil
}

// stageRestore does everything before the swap: the target fetches the snapshot, the replicas on its present volumes stop, and these
// volumes are saved. It returns the records that the restored volumes will have.
func (s *session) stageRestore(plan restorePlan, restoreID string) ([]volume.Volume, error) {
	shared, err := s.shareSnapshot(plan, restoreID)
	if err != nil {
		return nil, err
	}
	restored := xslices.Filter(shared.Volumes, func(vol volume.Volume) bool { return plan.lineages[vol.Name] == newLineage(vol.Name, vol.ID) })
	if !slices.Equal(volumeNames(restored), plan.names) {
		return nil, apierror.Conflict("the copy on %s has other volumes than it was said to", plan.backupHost.Name())
	}

	if len(restored) < len(shared.Volumes) {
		shared.Size = plan.snapshot.Size
	}
	for i := range restored {
		restored[i].ID = plan.view.nextGenerationID(restored[i])
		restored[i].RevertedFrom = ""
	}
	directories, err := s.directoriesFor(plan.view, plan.target, restored)
	if err != nil {
		return nil, err
	}
	staged, err := sendOrder(s, streamRestore, plan.target, restoreOrder{
		order:       order{ID: restoreID, PeerID: plan.backupHost.ID},
		Volumes:     restored,
		Size:        shared.Size,
		Directories: directories,
		GracePeriod: longestGracePeriod(plan.view.Services, plan.restartedReplicas()),

		FromArchives: plan.archives != nil,
	})
	if err != nil {
		return nil, err
	}

	if err := s.saveReplacedVolumes(plan, restoreID); err != nil {
		return nil, err
	}
	for _, warning := range staged.LostReflinks.Warnings(plan.names, plan.target.Name()) {
		s.printf("%s", warning)
	}
	return restored, nil
}

// saveReplacedVolumes takes a snapshot of the data that the restore replaces on the target, so that the user can undo the restore.
func (s *session) saveReplacedVolumes(plan restorePlan, restoreID string) error {
	job := snapshotJob{source: plan.target, names: plan.names, restoreID: restoreID, reason: api.CopyRestore, maxPause: api.LongestPause}

	var firstErr error
	for _, host := range plan.hostsForReplacedData() {
		job.backupHost = host
		// A failure ends its session, which must not be that of the restore.
		attempt := s.newSession(s.ctx, s.progress)
		saved, err := attempt.takeSnapshot(plan.view, job)
		attempt.close()

		if err == nil {
			if len(saved.names) > 0 {
				s.printf("The data that it replaces is kept on %s as the copy %.12s.", host.Name(), saved.id)
			}
			return nil
		}
		if s.ctx.Err() != nil || errdefs.IsUnavailable(err) || errors.Is(err, errThawed) {
			return err
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return fmt.Errorf("no host can keep the present data, so make room or restore to another host with --to: %w", firstErr)
}

// hostsForReplacedData returns the hosts to try, because any may be full. The backup host comes first: it needs only the changes. If
// that is a worker, it was given the old snapshot, but must not get the data that was written since.
func (p restorePlan) hostsForReplacedData() []object.Node {
	var hosts []object.Node
	for _, host := range append([]object.Node{p.backupHost, p.target}, p.view.Nodes...) {
		isAllowed := !host.Worker || host.ID == p.target.ID
		isListed := slices.ContainsFunc(hosts, func(other object.Node) bool { return other.ID == host.ID })
		if isAllowed && !isListed && transfer.IsUp(host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// nextGenerationID returns the ID for a restored volume. Its generation is above all that the cluster knows of that volume, which
// marks the others as outdated.
func (v *view) nextGenerationID(vol volume.Volume) string {
	var knownIDs []string
	for _, binding := range v.Bindings {
		knownIDs = append(knownIDs, binding.ID)
	}
	for _, node := range v.Nodes {
		knownIDs = append(knownIDs, instanceOn(node, vol.Name).ID)
		for _, snap := range node.Snapshots {
			knownIDs = append(knownIDs, snap.InstanceID)
		}
	}
	return volume.NextGeneration(vol.ID, knownIDs...)
}

func longestGracePeriod(services map[string]*object.Service, replicas []object.Replica) time.Duration {
	var longest time.Duration
	for _, replica := range replicas {
		task := object.Task{Spec: services[replica.Service].Spec.TaskTemplate}
		longest = max(longest, task.Grace())
	}
	return longest
}

// longestMonitor returns how long the replicas must run before a restore says that they do. Services can shorten that as for an update.
func longestMonitor(services map[string]*object.Service, replicas []object.Replica) time.Duration {
	var longest time.Duration
	for _, replica := range replicas {
		config := cmp.Or(services[replica.Service].Spec.UpdateConfig, &swarm.UpdateConfig{})
		longest = max(longest, cmp.Or(config.Monitor, defaultMonitor))
	}
	return min(longest, defaultMonitor)
}

// commitRestore tells the target to swap the volumes, and binds the replicas to the restored ones.
func (c *Coordinator) commitRestore(ctx context.Context, plan restorePlan, restoreID string, restored []volume.Volume) error {
	// A client that goes away must not stop the restore between these two steps.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*transfer.CallTimeout)
	defer cancel()

	if _, err := callHost(ctx, c, callSwap, plan.target, stepRequest{ID: restoreID}); err != nil {
		return err
	}
	failpoint.Reach("restore-swapped")

	_, err := store.Update(ctx, c.cfg.Store, func() (store.Txn, error) {
		bindings, directories, err := object.BindingsByKind(ctx, c.cfg.Store, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}

		var txn store.Txn
		for _, binding := range plan.affectedBindings(bindings) {
			binding.RemovedFrom = "" // if the user had removed the volume, the replica no longer waits for a new one
			instanceID := restored[slices.Index(plan.names, binding.Volume)].ID
			if err := transfer.Rebind(&txn, *binding, plan.target, instanceID); err != nil {
				return store.Txn{}, err
			}
		}
		for _, binding := range plan.restoredDirectories(directories) {
			if err := transfer.Rebind(&txn, *binding, plan.target, ""); err != nil {
				return store.Txn{}, err
			}
		}
		return txn, nil
	})
	return c.explainStoreError("bind the replicas", err)
}

// restoredDirectories returns those of the bindings to directories whose files a restore brings to another host.
func (p restorePlan) restoredDirectories(directories []*object.Binding) []*object.Binding {
	return xslices.Filter(directories, func(b *object.Binding) bool {
		// No volume shows where the data was, once that host has left the cluster.
		isFromThere := b.Node == p.currentHost.ID || (!p.view.HasNode(b.Node) && b.Host == p.snapshot.Source)
		return isFromThere && b.Node != p.target.ID && p.restoresPath(b.Volume)
	})
}

// withoutExcluded warns of the services whose constraints the plan has ignored, and returns the replicas of the others.
func (s *session) withoutExcluded(v *view, replicas []object.Replica, target object.Node) (allowed []object.Replica) {
	warned := map[string]bool{}
	for _, replica := range replicas {
		service := v.Services[replica.Service]
		if len(transfer.UnmetConstraints(service.Spec.TaskTemplate.Placement, target)) == 0 {
			allowed = append(allowed, replica)
		} else if !warned[replica.Service] {
			warned[replica.Service] = true
			s.warnOfConstraints(service, target)
		}
	}
	return allowed
}

func (s *session) warnOfConstraints(service *object.Service, target object.Node) {
	s.printf("Warning: service %s waits, because its constraints exclude %s. Run %s",
		service.Spec.Name, target.Name(), removeConstraintsCommand(service, target))
	if service.Spec.Labels[api.LabelStack] != "" {
		s.printf("Or deploy its stack again: with other constraints in its files, or if that host was its home, "+
			"with minictl deploy --home %s", target.Name())
	}
}

// awaitReplicas waits for the replicas to start on the restored volumes, and tells the user about each. It fails if one keeps crashing.
func (s *session) awaitReplicas(ctx context.Context, v *view, replicas []object.Replica, restored []volume.Volume) (err error) {
	usesNewVolumes := func(task *object.Task) bool {
		if !slices.ContainsFunc(restored, func(vol volume.Volume) bool { return task.Volumes[vol.Name] != "" }) {
			return v.hasChangedSince(task) // it mounts a restored directory by its path, which has no ID
		}
		return slices.ContainsFunc(restored, func(vol volume.Volume) bool { return task.Volumes[vol.Name] == vol.ID })
	}
	for _, r := range s.judgeRestarts(ctx, v, replicas, usesNewVolumes) {
		switch {
		case r.failure != "":
			err = cmp.Or(err, apierror.Conflict("%s keeps failing on that data (%s). It may need an earlier copy, the image that wrote "+
				"the data, or a longer start_period to recover. See:\n  minictl service logs %s", r.Replica, r.failure, r.Service))
		case r.waiting != "":
			s.printf("Warning: %s does not run yet (%s). See minictl service ps %s", r.Replica, r.waiting, r.Service)
		default:
			s.printf("%s runs on the restored data.", r.Replica)
		}
	}
	return err
}
