package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/ownership"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// This file finds the hazards of services that are written without a release, as by service create, service update and stack deploy.

// StackCheck returns the refusal that stack deploy would meet after it has written some of its services.
func (s *Stacks) StackCheck(ctx context.Context, name string, req api.StackCheck) error {
	if slices.ContainsFunc(req.Services, func(spec swarm.ServiceSpec) bool { return spec.TaskTemplate.ContainerSpec == nil }) {
		return apierror.Invalid("each service needs a container")
	}
	if err := s.checkContents(ctx, req); err != nil {
		return asRefusal(name, "", err)
	}
	if err := s.owners().checkContents(ctx, name, req.Secret, req.Config); err != nil {
		return err
	}
	all, err := s.Services.ServiceList(ctx, nil, false)
	if err != nil {
		return err
	}
	schedules, err := s.cluster().Schedules(ctx)
	if err != nil {
		return err
	}

	state := &planning.State{Name: name, Services: all}
	before := xslices.Filter(state.OwnSpecs(), func(own swarm.ServiceSpec) bool { return specNamed(req.Services, own.Name) != nil })
	for _, spec := range req.Services {
		o := api.ServiceOptions{RegistryAuth: req.Auth[spec.Name], SwitchStorage: req.SwitchStorage}
		if err := s.checkDraft(ctx, before, spec, o); err != nil {
			return asRefusal(name, spec.Name+": ", err)
		}
	}
	isPruned := func(spec swarm.ServiceSpec) bool {
		return req.Prune && spec.Labels[api.LabelStack] == name && specNamed(req.Services, spec.Name) == nil
	}
	if err := s.owners().checkDraft(ctx, name, req, isPruned); err != nil {
		return err
	}
	if err := s.Services.CheckDraftPorts(ctx, req.Services, isPruned); err != nil {
		return asRefusal(name, "", err)
	}
	if err := s.checkSpecs(ctx, name, before, req.Services); err != nil {
		return err
	}
	var pruned []string
	for _, spec := range xslices.Filter(state.OwnSpecs(), isPruned) {
		pruned = append(pruned, spec.Name)
	}
	if err := s.checkUsersOf(ctx, name, pruned...); err != nil {
		return err
	}
	removals := append(checks.DroppedRoutes(before, req.Services), checks.LostCopies(schedules, req.Schedules, state.OwnSpecs())...)
	return s.checkRemoval(ctx, name, removals...)
}

// asRefusal turns the error of a check into the refusal of a stack's deploy, unless the check could not be made.
func asRefusal(stack, prefix string, err error) error {
	if errdefs.IsUnavailable(err) {
		return err
	}
	return apierror.Conflict("%s", api.Refused(stack, []string{prefix + apierror.Sentence(err)}))
}

// checkContents refuses a secret or config that is invalid, or exists with other content.
func (s *Stacks) checkContents(ctx context.Context, req api.StackCheck) error {
	if secret := req.Secret; secret != nil {
		if err := s.Services.Contents().CheckSecretDraft(ctx, *secret); err != nil {
			return fmt.Errorf("secret %.80s: %w", secret.Name, err)
		}
	}
	if config := req.Config; config != nil {
		if err := s.Services.Contents().CheckConfigDraft(ctx, *config); err != nil {
			return fmt.Errorf("config %.80s: %w", config.Name, err)
		}
	}
	return nil
}

// checkDraft refuses a spec that is invalid, moves a VOLUME with data, or excludes a path without a mount.
func (s *Stacks) checkDraft(ctx context.Context, before []swarm.ServiceSpec, spec swarm.ServiceSpec, o api.ServiceOptions) error {
	imageRef, err := s.Services.CheckDraft(ctx, spec, o)
	if err != nil {
		return err
	}
	spec = api.CloneSpec(spec)
	spec.TaskTemplate.ContainerSpec.Image = imageRef
	running := cmp.Or(specNamed(before, spec.Name), &swarm.ServiceSpec{})
	return s.Direct().checkExclusions(ctx, *running, spec, o)
}

// checkSpecs refuses specs for a stack's services that have a hazard, unless the user has confirmed it. before has the present specs of
// those services that exist.
//
// For a service outside of stacks, stack is empty. Then only its routes and what it takes from stacks count.
func (s *Stacks) checkSpecs(ctx context.Context, stack string, before, after []swarm.ServiceSpec) error {
	if len(after) == 0 {
		return nil
	}
	for _, wanted := range after {
		if err := checkNewEscape(ctx, s.records(), specNamed(before, wanted.Name), wanted); err != nil {
			return err
		}
	}

	state := &planning.State{Name: stack}
	var takings []ownership.Taking
	mayConcernOthers := func(spec swarm.ServiceSpec) bool {
		return planning.HasRoutes(spec) || len(spec.TaskTemplate.ContainerSpec.Mounts) > 0
	}
	if slices.ContainsFunc(slices.Concat(before, after), mayConcernOthers) {
		var err error
		if state.Services, err = s.Services.ServiceList(ctx, nil, false); err != nil {
			return err
		}
		cluster, err := s.owners().load(ctx, state)
		if err != nil {
			return err
		}
		takings = cluster.Takings(ownership.Change{Services: after})
	}

	texts := checks.LiftedRestrictions(before, after, state.Services)
	for _, wanted := range after {
		running := specNamed(before, wanted.Name)
		if running == nil || stack == "" {
			continue
		}
		texts = slices.Concat(texts, checks.LostSecrets(*running, wanted), checks.ChangedDatabasePasswords(*running, wanted))
		if h, err := s.records().LoadHistory(ctx, stack); err == nil {
			texts = append(texts, checks.RevivedSecrets(h, *running, wanted)...)
		}
	}

	// Outside of stacks, the service's own name confirms its hazards.
	return checkConfirmed(ctx, append(checks.HazardsTo(cmp.Or(stack, after[0].Name), texts), hazardsOf(takings)...))
}

func specNamed(specs []swarm.ServiceSpec, name string) *swarm.ServiceSpec {
	return xslices.Find(specs, func(spec *swarm.ServiceSpec) bool { return spec.Name == name })
}
