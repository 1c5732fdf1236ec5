package stack

import (
	"cmp"
	"context"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// Direct is the API's back end for services, secrets and configs, through which users change a stack without a release. It has the user
// confirm hazards and removals as in a deploy, whichever client sends the change, and records the change in the stack's journal.
//
// If an object cannot be read, the request is passed on all the same, for Docker's own error.
type Direct struct {
	control.Reporter
	control.Contents
	stacks *Stacks
}

// Direct returns the back end for users' requests.
func (s *Stacks) Direct() Direct {
	return Direct{Reporter: s.Services, Contents: s.Services.Contents(), stacks: s}
}

// ServiceCreate implements servicerouter.Backend.
func (d Direct) ServiceCreate(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error) {
	if err := labelcheck.InService(spec).Err(); err != nil {
		return swarm.ServiceCreateResponse{}, err
	}
	if err := d.checkExclusions(ctx, swarm.ServiceSpec{}, spec, o); err != nil {
		return swarm.ServiceCreateResponse{}, err
	}
	if spec.TaskTemplate.ContainerSpec != nil { // otherwise the spec is invalid
		if err := d.stacks.checkSpecs(ctx, spec.Labels[api.LabelStack], nil, []swarm.ServiceSpec{spec}); err != nil {
			return swarm.ServiceCreateResponse{}, err
		}
	}

	response, err := d.Reporter.ServiceCreate(ctx, spec, o)
	if stack := spec.Labels[api.LabelStack]; err == nil && stack != "" {
		d.stacks.records().RecordChange(ctx, stack, "create "+spec.Name)
	}
	return response, err
}

// ServiceUpdate implements servicerouter.Backend.
func (d Direct) ServiceUpdate(
	ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceUpdateResponse, error) {
	before, _ := d.ServiceInspect(ctx, ref, false)
	if err := labelcheck.InService(spec).Without(labelcheck.InService(before.Spec)).Err(); err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}
	if err := d.checkExclusions(ctx, before.Spec, spec, o); err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	stack := before.Spec.Labels[api.LabelStack]

	wanted := &spec
	if o.Rollback == "previous" {
		wanted = cmp.Or(before.PreviousSpec, wanted)
	}
	if err := d.checkUpdate(ctx, before.Spec, *wanted); err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	response, err := d.inTurn(stack).ServiceUpdate(ctx, ref, version, spec, o)
	if err != nil || stack == "" {
		return response, err
	}
	// The stored spec has the pinned image and the networks' IDs, which the request may lack.
	if after, err := d.ServiceInspect(ctx, before.ID, false); err == nil {
		if summary := planning.DescribeUpdate(before.Spec, after.Spec); summary != "" {
			d.stacks.records().RecordChange(ctx, stack, summary)
		}
	}
	return response, nil
}

// checkExclusions refuses a new path in api.LabelBackupExclude that is neither a mount's nor a VOLUME of the image.
func (d Direct) checkExclusions(ctx context.Context, before, after swarm.ServiceSpec, o api.ServiceOptions) error {
	known := strings.Split(strings.ReplaceAll(before.Labels[api.LabelBackupExclude], ", ", ","), ",")
	container := after.TaskTemplate.ContainerSpec
	if declared := d.stacks.Services.DeclaredVolumes; declared != nil && container != nil && labelcheck.InExclusions(after, known) != nil {
		known = append(known, declared(ctx, container.Image, o.RegistryAuth)...)
	}
	return labelcheck.InExclusions(after, known).Err()
}

// checkUpdate refuses an update that has a hazard, or that takes something from a protected stack, unless the user has confirmed it.
func (d Direct) checkUpdate(ctx context.Context, before, after swarm.ServiceSpec) error {
	if before.TaskTemplate.ContainerSpec == nil || after.TaskTemplate.ContainerSpec == nil {
		return nil // the service is missing, or the update is invalid
	}
	stack := before.Labels[api.LabelStack]
	if err := d.stacks.checkSpecs(ctx, stack, []swarm.ServiceSpec{before}, []swarm.ServiceSpec{after}); err != nil {
		return err
	}

	removals := checks.DroppedRoutes([]swarm.ServiceSpec{before}, []swarm.ServiceSpec{after})
	if after.Labels[api.LabelStack] != stack {
		removals = append(removals, "service "+before.Name+" would leave the stack")
	}
	return d.stacks.checkRemoval(ctx, stack, removals...)
}

// ServiceRemove implements servicerouter.Backend.
func (d Direct) ServiceRemove(ctx context.Context, ref string) error {
	service, _ := d.ServiceInspect(ctx, ref, false)
	if err := d.checkNoRouteOpens(ctx, service.Spec); err != nil {
		return err
	}
	if err := d.stacks.checkUsersOf(ctx, service.Spec.Labels[api.LabelStack], service.Spec.Name); err != nil {
		return err
	}
	writer := d.inTurn(service.Spec.Labels[api.LabelStack])
	return d.remove(ctx, "service", service.Spec.Annotations, func() error { return writer.ServiceRemove(ctx, ref) })
}

// checkNoRouteOpens refuses the removal of a service from which another stack's route inherits auth or allow.
func (d Direct) checkNoRouteOpens(ctx context.Context, spec swarm.ServiceSpec) error {
	if !planning.HasRoutes(spec) {
		return nil
	}
	services, err := d.ServiceList(ctx, nil, false)
	if err != nil {
		return err
	}
	if err := routing.CheckRemoval(services, func(s swarm.Service) bool { return s.Spec.Name == spec.Name }); err != nil {
		return apierror.Conflict("%v", err)
	}
	return nil
}

// SecretUpdate implements secretrouter.SecretBackend. With it, stack deploy gives its own label to any secret of a name in its files.
func (d Direct) SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error {
	if err := d.stacks.owners().checkContents(ctx, spec.Labels[api.LabelStack], &spec, nil); err != nil {
		return err
	}
	return d.Contents.SecretUpdate(ctx, ref, version, spec)
}

// ConfigUpdate implements secretrouter.ConfigBackend.
func (d Direct) ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error {
	if err := d.stacks.owners().checkContents(ctx, spec.Labels[api.LabelStack], nil, &spec); err != nil {
		return err
	}
	return d.Contents.ConfigUpdate(ctx, ref, version, spec)
}

// SecretRemove implements secretrouter.SecretBackend. Even an unused secret may be needed for a rollback.
func (d Direct) SecretRemove(ctx context.Context, ref string) error {
	secret, _ := d.SecretInspect(ctx, ref)
	return d.remove(ctx, "secret", secret.Spec.Annotations, func() error { return d.Contents.SecretRemove(ctx, ref) })
}

// ConfigRemove implements secretrouter.ConfigBackend.
func (d Direct) ConfigRemove(ctx context.Context, ref string) error {
	config, _ := d.ConfigInspect(ctx, ref)
	return d.remove(ctx, "config", config.Spec.Annotations, func() error { return d.Contents.ConfigRemove(ctx, ref) })
}

func (d Direct) remove(ctx context.Context, noun string, named swarm.Annotations, removeObject func() error) error {
	stack := named.Labels[api.LabelStack]
	if err := d.stacks.checkRemoval(ctx, stack, noun+" "+named.Name+" would be removed"); err != nil {
		return err
	}
	if err := removeObject(); err != nil {
		return err
	}

	// A deploy's files are details of its releases, and compose down removes them by the dozen.
	if stack != "" && !api.IsDeployedFile(named.Labels) {
		d.stacks.records().RecordChange(ctx, stack, "remove "+noun+" "+named.Name)
	}
	return nil
}

// AwaitTurn returns once the stack of a service, if it has one, has no rollout under way. The rollout would take a change for a failure
// of its own, and its rollback would undo the change.
func (d Direct) AwaitTurn(ctx context.Context, ref string) error {
	service, _ := d.ServiceInspect(ctx, ref, false)
	name := service.Spec.Labels[api.LabelStack]
	if name == "" {
		return nil
	}
	return d.stacks.records().AwaitTurn(ctx, name, func(t records.Turn) bool { return t.Active != nil })
}

// inTurn returns a service API that writes only while a stack has no rollout under way. name may be empty.
func (d Direct) inTurn(name string) *control.Control {
	if name == "" {
		return d.Control
	}
	return d.WithUserGuard(func(ctx context.Context, fresh bool) (store.Txn, error) {
		t, err := d.stacks.records().LoadTurn(ctx, name, fresh)
		if err != nil {
			return store.Txn{}, d.Cluster.Explain("change "+name, err)
		}
		if t.Active != nil {
			return store.Txn{}, t.ErrTaken()
		}
		return store.Txn{If: []store.Cond{t.NoNewDeploy, t.NoNewOperation}}, nil
	})
}
