package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// A preview is a stack that expires. Its policy has the time, and its services have api.LabelTemporary, by which backups, alerts and
// the collector of images know them. This file makes and renews previews, and expire.go removes them.

// planPreview sets the lifetime of a deployment whose stack is a preview, or is to become one, and marks the release.
func (s *Stacks) planPreview(ctx context.Context, d *planning.Deployment) error {
	present, _, err := s.records().LoadPolicy(ctx, d.State.Name, store.ReadLocal)
	if err != nil {
		return err
	}
	d.Lifetime = present.Lifetime
	if planning.IsRollbackRequest(d.Req) {
		return nil
	}

	if d.Req.Expires > 0 {
		d.Lifetime = d.Req.Expires
		if err := checkMayExpire(d, present); err != nil {
			return err
		}
	}
	if d.Lifetime == 0 {
		return nil
	}
	if d.Req.Expires == 0 && !d.ContinuesStack() {
		return refuseFormerPreview(d.State.Name)
	}

	d.Target.Release.Schedules = []api.CopySchedule{}
	for _, service := range d.Target.ToApply.Services { // which share their labels with the release
		service.Spec.Labels[api.LabelTemporary] = "true"
	}
	return s.checkNewVolumes(ctx, d, present)
}

// refuseFormerPreview answers a deploy without --expires, under a name whose preview has gone except for its policy. That stays for as
// long as a host may have the preview's volumes.
func refuseFormerPreview(stack string) error {
	return apierror.Conflict("%s", api.Refused(stack, []string{
		"it is the name of a removed preview, whose volumes the cluster has yet to delete: add --expires for a new preview",
		"for a lasting stack, choose another name with -p, or first run: minictl compose -p " + stack + " down -v",
	}))
}

// checkMayExpire refuses to make a preview of a lasting stack.
func checkMayExpire(d *planning.Deployment, present object.Policy) error {
	if present.IsPreview() {
		return nil
	}
	hasHistory := d.History.Rev != 0 && !d.History.OnlyNamesProject() // checkNewVolumes looks after the volumes of a removed stack
	if present.Protected || hasHistory || len(d.State.OwnServices()) > 0 {
		return refuseExpiry(d.State.Name, "it is a lasting stack")
	}
	return nil
}

// checkNewVolumes refuses to give a preview a volume in which another service has left data.
func (s *Stacks) checkNewVolumes(ctx context.Context, d *planning.Deployment, present object.Policy) error {
	bindState, err := s.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err != nil {
		return err
	}

	wanted := ownVolumes(d.Target.Release, d.State.Name)
	for _, binding := range bindState.Bindings {
		isNew := wanted.Has(binding.Volume) && !present.Volumes.Has(binding.Volume)
		exists := slices.ContainsFunc(bindState.Nodes, func(host object.Node) bool {
			_, hasVolume := host.Volume(binding.Volume)
			return host.ID == binding.Node && hasVolume
		})
		if isNew && exists {
			return refuseExpiry(d.State.Name, fmt.Sprintf("a lasting stack has left volume %s on %s", binding.Volume, binding.Host))
		}
	}
	return nil
}

func refuseExpiry(stack, reason string) error {
	reason += ", and --expires would delete that: give the preview a name of its own with -p"
	return apierror.Conflict("%s", api.Refused(stack, []string{reason}))
}

// ownVolumes returns the volumes that a release mounts under its stack's name. External ones, and those with a name of their own, may
// be older than the stack, or become another's.
func ownVolumes(release *api.ReleaseSpec, stack string) object.VolumeSources {
	var names []string
	for _, service := range release.Services {
		for _, m := range service.Spec.TaskTemplate.ContainerSpec.Mounts {
			isDeclared := m.VolumeOptions != nil && m.VolumeOptions.Labels[api.LabelStack] == stack
			if planning.IsVolumeMount(m) && isDeclared && strings.HasPrefix(m.Source, stack+"_") {
				names = append(names, m.Source)
			}
		}
	}
	return xslices.SortedUnique(names)
}

// withRenewal adds the write to a deploy's transaction that gives a preview its lifetime from now on. release is nil in a rollback.
func (s *Stacks) withRenewal(ctx context.Context, txn store.Txn, name string, lifetime time.Duration, release *api.ReleaseSpec) (store.Txn, error) {
	if lifetime == 0 {
		return txn, nil
	}
	renewed, unchanged, err := s.records().LoadPolicy(ctx, name, store.ReadLocal)
	if err != nil {
		return txn, err
	}

	renewed.Lifetime = lifetime
	renewed.Expires = time.Now().UTC().Add(lifetime)
	if release != nil {
		renewed.Volumes = xslices.SortedUnique(append(renewed.Volumes, ownVolumes(release, name)...))
	}
	put, err := object.Put(unchanged.Key, renewed)
	txn.If = append(txn.If, unchanged)
	txn.Then = append(txn.Then, put)
	return txn, err
}
