package stack

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Direct is the API's back end for services, secrets and configs, through which users change a stack without a release. It applies the
// stack's protection to such a change, whichever client sends it, and records the change in the stack's journal.
//
// If an object cannot be read, the request is passed on all the same, for Docker's own error.
type Direct struct {
	control.Reporter
	stacks *Stacks
}

// Direct returns the back end for users' requests.
func (s *Stacks) Direct() Direct { return Direct{Reporter: s.Services, stacks: s} }

// ServiceCreate implements servicerouter.Backend.
func (d Direct) ServiceCreate(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error) {
	response, err := d.Reporter.ServiceCreate(ctx, spec, o)
	if stack := spec.Labels[api.LabelStack]; err == nil && stack != "" {
		d.stacks.recordChange(ctx, stack, "create "+spec.Name)
	}
	return response, err
}

// ServiceUpdate implements servicerouter.Backend.
func (d Direct) ServiceUpdate(
	ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceUpdateResponse, error) {
	before, _ := d.ServiceInspect(ctx, ref, false)
	stack := before.Spec.Labels[api.LabelStack]
	if stack == "" {
		return d.Reporter.ServiceUpdate(ctx, ref, version, spec, o)
	}

	wanted := &spec
	if o.Rollback == "previous" {
		wanted = cmp.Or(before.PreviousSpec, wanted)
	}
	lost := lostRoutes([]swarm.ServiceSpec{before.Spec}, []swarm.ServiceSpec{*wanted})
	if err := d.stacks.requireConfirmation(ctx, stack, lost...); err != nil {
		return swarm.ServiceUpdateResponse{}, err
	}

	response, err := d.Reporter.ServiceUpdate(ctx, ref, version, spec, o)
	if err != nil {
		return response, err
	}
	// The stored spec has the pinned image and the networks' IDs, which the request may lack.
	if after, err := d.ServiceInspect(ctx, before.ID, false); err == nil {
		if summary := describeUpdate(before.Spec, after.Spec); summary != "" {
			d.stacks.recordChange(ctx, stack, summary)
		}
	}
	return response, nil
}

// describeUpdate returns the journal's entry for an update of a service, or "" if nothing has changed.
func describeUpdate(before, after swarm.ServiceSpec) string {
	wasStopped, isStopped := before.Labels[api.LabelStopped] != "", after.Labels[api.LabelStopped] != ""
	before, after = api.CloneSpec(before), api.CloneSpec(after)
	delete(before.Labels, api.LabelStopped)
	delete(after.Labels, api.LabelStopped)

	verb := "update"
	differences := strings.Join(diff(before, after), ", ")
	isRestarted := restartCount(before) != restartCount(after) || before.TaskTemplate.ForceUpdate != after.TaskTemplate.ForceUpdate
	switch {
	case isStopped && !wasStopped:
		verb = "stop"
	case wasStopped && !isStopped:
		verb = "start"
	case differences == "" && isRestarted:
		verb = "restart"
	case differences == "":
		return ""
	}
	return strings.TrimSuffix(verb+" "+after.Name+": "+differences, ": ")
}

// ServiceRemove implements servicerouter.Backend.
func (d Direct) ServiceRemove(ctx context.Context, ref string) error {
	service, _ := d.ServiceInspect(ctx, ref, false)
	return d.remove(ctx, "service", service.Spec.Annotations, func() error { return d.Reporter.ServiceRemove(ctx, ref) })
}

// SecretRemove implements secretrouter.SecretBackend. Even an unused secret may be needed for a rollback.
func (d Direct) SecretRemove(ctx context.Context, ref string) error {
	secret, _ := d.SecretInspect(ctx, ref)
	return d.remove(ctx, "secret", secret.Spec.Annotations, func() error { return d.Reporter.SecretRemove(ctx, ref) })
}

// ConfigRemove implements secretrouter.ConfigBackend.
func (d Direct) ConfigRemove(ctx context.Context, ref string) error {
	config, _ := d.ConfigInspect(ctx, ref)
	return d.remove(ctx, "config", config.Spec.Annotations, func() error { return d.Reporter.ConfigRemove(ctx, ref) })
}

func (d Direct) remove(ctx context.Context, noun string, named swarm.Annotations, removeObject func() error) error {
	stack := named.Labels[api.LabelStack]
	if err := d.stacks.requireConfirmation(ctx, stack, noun+" "+named.Name+" would be removed"); err != nil {
		return err
	}
	if err := removeObject(); err != nil {
		return err
	}

	// A deploy's files are details of its releases, and compose down removes them by the dozen.
	if stack != "" && named.Labels[api.LabelDeploy] == "" {
		d.stacks.recordChange(ctx, stack, "remove "+noun+" "+named.Name)
	}
	return nil
}

// Replace implements secretrouter.ReplaceBackend. The change goes into the journal of each stack that uses the secret or config.
func (d Direct) Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error) {
	result, err := d.Reporter.Replace(ctx, noun, ref, data)
	if err != nil || result.ID == "" {
		return result, err
	}

	replaced := objectRef{objectKind(noun), d.nameOf(ctx, objectKind(noun), result.ID)}
	services, _ := object.Services(ctx, d.Store, store.ReadLocal) // the change has been made anyway
	var stacks []string
	for _, service := range services {
		if stack := service.Spec.Labels[api.LabelStack]; stack != "" && slices.Contains(referencesOf(service.Spec), replaced) {
			stacks = append(stacks, stack)
		}
	}
	for _, stack := range sortedUnique(stacks) {
		d.stacks.recordChange(ctx, stack, "update "+noun+" "+replaced.name)
	}
	return result, nil
}

// nameOf returns the name of a secret or config, or "".
func (d Direct) nameOf(ctx context.Context, kind objectKind, id string) string {
	if kind == kindSecret {
		secret, _ := d.SecretInspect(ctx, id)
		return secret.Spec.Name
	}
	config, _ := d.ConfigInspect(ctx, id)
	return config.Spec.Name
}
