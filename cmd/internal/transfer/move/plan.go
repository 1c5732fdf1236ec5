package move

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// plan says how a move affects the services and containers that use the volumes.
type plan struct {
	Replicas    []object.Replica `json:"replicas,omitempty"` // to stop on the source, and to start on the target
	GracePeriod time.Duration    `json:"grace,omitempty"`    // the longest stop grace period that their services have set
	Warnings    []string         `json:"warnings,omitempty"`
}

// planAndPrepare checks a move against the cluster's current state, and prepares the target for the replicas. It runs on a manager.
// users are the source's containers that mount the volumes.
func (m *Mover) planAndPrepare(ctx context.Context, o order, users []volumeUser) (plan, error) {
	v, err := m.loadView(ctx, store.ReadFromLeader)
	if err != nil {
		return plan{}, err
	}

	p, err := v.planMove(o.names, o.sourceID, o.targetID, users)
	if err != nil {
		return p, err
	}
	err = m.prepareTarget(ctx, v, &p, v.Node(o.targetID))
	return p, err
}

// planMove returns an error unless everything that runs on the volumes can follow them to the target.
func (v *view) planMove(names []string, sourceID, targetID string, users []volumeUser) (plan, error) {
	sourceName := v.Node(sourceID).Name()
	target := v.Node(targetID)
	replicas := v.BoundReplicas(sourceID, names)

	group := v.volumeGroup(sourceID, names)
	if err := v.CheckPlacement(transfer.Placement{Volumes: group, From: sourceID, Target: target}); err != nil {
		return plan{}, err
	}
	if len(group) > len(names) {
		return plan{}, apierror.Conflict("other volumes of %s would stay behind; move them together: minictl volume move --from %s %s %s",
			commaList(transfer.ReplicaNames(replicas)), sourceName, strings.Join(group, " "), target.Name())
	}

	var p plan
	var mustStop []string
	for _, user := range users {
		isStandalone := user.Service == ""
		isBound := slices.ContainsFunc(replicas, func(r object.Replica) bool { return r.Service == user.Service })
		switch {
		case isStandalone && user.Running:
			mustStop = append(mustStop, user.Name)
		case isStandalone:
			p.warnf("container %s stays on %s, and can no longer write to the volume", user.Name, sourceName)
		case user.Running && !isBound:
			return p, apierror.Conflict("service %s uses it without being bound to it, and would not follow: "+
				"stop it with minictl service scale %[1]s=0", user.Service)
		}
	}
	if len(mustStop) > 0 {
		return p, apierror.Conflict("containers outside services cannot follow it; first run: minictl --node %s stop %s",
			sourceName, strings.Join(mustStop, " "))
	}

	for _, replica := range replicas {
		if service := v.Services[replica.Service]; service != nil && v.ShouldRun(replica) {
			p.addReplica(replica, service, sourceName)
		}
	}
	return p, nil
}

func (p *plan) addReplica(replica object.Replica, service *object.Service, sourceName string) {
	p.Replicas = append(p.Replicas, replica)
	if period := service.Spec.TaskTemplate.ContainerSpec.StopGracePeriod; period != nil {
		p.GracePeriod = max(p.GracePeriod, *period)
	}

	for _, m := range service.Mounts() {
		if m.Type == mount.TypeBind {
			p.warnf("%s also mounts %s of %s, which is not copied", replica, m.Source, sourceName)
		}
	}
}

func (p *plan) warnf(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// prepareTarget asks the target to check the ports and bind sources of the plan's replicas, and to pull their images while the
// replicas still run. It returns an error if a replica could not start there, and may add warnings to the plan.
func (m *Mover) prepareTarget(ctx context.Context, v *view, p *plan, target object.Node) error {
	for _, replica := range p.Replicas {
		service := v.Services[replica.Service]
		container := service.Spec.TaskTemplate.ContainerSpec
		required := v.Requirements(replica, target.ID)
		required.Image = container.Image
		if m.isManager(target.ID) {
			// A worker gets no registry credentials before it has a task of the service.
			required.Auth = service.Auth
		}
		if err := m.prepare(ctx, p, target, replica, required); err != nil {
			return err
		}

		for _, ref := range api.MountedImages(container) {
			if err := m.prepare(ctx, p, target, replica, transfer.Requirements{Replica: required.Replica, Image: ref}); err != nil {
				return err
			}
		}
	}
	return nil
}

// prepare makes one call for prepareTarget.
func (m *Mover) prepare(ctx context.Context, p *plan, target object.Node, replica object.Replica, required transfer.Requirements) error {
	result, err := transfer.CallPrepare.Do(ctx, m, cluster.NodeID(target.ID), required)
	if err != nil {
		return err
	}
	if err := result.RefusalError(replica); err != nil || result.PullError == "" {
		return err
	}

	// The source has not given the worker the image. But once the worker has the task, any host that has the image will.
	canPullLater := !m.isManager(target.ID) && len(m.cfg.Images.Holders(ctx, required.Image)) > 0
	if !canPullLater {
		return apierror.Conflict("it cannot get the image of %s: %s; pull or load it: minictl --node %s pull %s",
			replica, advice.OnHost(target.Name(), result.PullError), target.Name(), required.Image)
	}
	p.warnf("%s gets the image of %s only once that has stopped", target.Name(), replica)
	return nil
}

// ImagesFor returns the images of the replicas that are moving from this host to a node. If the node is a worker, it may pull these
// images from this host before it has the tasks.
func (m *Mover) ImagesFor(ctx context.Context, nodeID string) []string {
	var refs []string
	for move := range m.outgoing.All() {
		if move.targetID != nodeID {
			continue
		}

		tasks, _ := object.Tasks(ctx, m.cfg.Store, store.ReadLocal) // after an error, the worker just gets the images later
		for _, task := range tasks {
			usesVolumes := slices.ContainsFunc(move.names, func(name string) bool { return task.Volumes[name] != "" })
			if task.Node == m.selfID() && usesVolumes {
				refs = append(refs, api.ImagesOf(task.Spec.ContainerSpec)...)
			}
		}
	}
	return refs
}
