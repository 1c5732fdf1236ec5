package control

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// OneOffService returns the service that a one-off is modelled on, with the IDs of all that it refers to and its credentials open.
//
// It goes by the stack's last release that succeeded. The service itself may have the spec of one that is under way, or, if it is a
// one-shot, of one that was rolled back.
func (c *Control) OneOffService(ctx context.Context, o api.OneOff) (*object.Service, error) {
	s := &object.Service{}
	if o.Files != nil {
		s.Spec = o.Files.Spec
	} else {
		var err error
		if s, err = c.released(ctx, o.Stack, o.Service); err != nil {
			return nil, err
		}
	}

	s.Options = object.ParseOptions(s.Spec.TaskTemplate)
	if _, err := c.Checker().prepare(ctx, &s.Spec); err != nil {
		return nil, err
	}
	if err := c.identify(ctx, s.Spec.TaskTemplate.ContainerSpec, cmp.Or(o.Files, &api.OneOffFiles{})); err != nil {
		return nil, err
	}
	if err := check(&s.Spec); err != nil {
		return nil, err
	}

	if err := c.Pinner().setPlatforms(ctx, &s.Spec, nil, nil, ""); err != nil {
		return nil, err
	}
	return s, nil
}

func (c *Control) released(ctx context.Context, stack, name string) (*object.Service, error) {
	s, err := serviceKind.one(ctx, c.records(), name)
	if err != nil {
		return nil, err
	}
	s.Auth = c.Credentials().openAuth(s.Auth)

	stacks, err := object.Stacks(ctx, c.Store, false)
	if err != nil {
		return nil, err
	}
	releases, err := object.Releases(ctx, c.Store, false)
	if err != nil {
		return nil, err
	}

	last := 0
	for _, v := range stacks {
		for _, r := range v.Releases {
			if v.Name == stack && r.State == api.ReleaseDeployed {
				last = r.Number
			}
		}
	}

	for _, r := range releases {
		i := slices.IndexFunc(r.Services, func(v api.ReleaseService) bool { return v.Spec.Name == name })
		if r.Stack == stack && r.Number == last && i >= 0 {
			placement := asSent(s).TaskTemplate.Placement // it follows the data
			s.Spec = r.Services[i].Spec
			s.Spec.TaskTemplate.Placement = placement
		}
	}
	return s, nil
}

// identify points a spec's references to what their names stand for now. What is given has its name for an ID.
func (c *Control) identify(ctx context.Context, spec *swarm.ContainerSpec, given *api.OneOffFiles) error {
	if slices.Contains(spec.Secrets, nil) {
		return invalid("malformed secret reference")
	}

	for _, r := range spec.Secrets {
		r.SecretID = r.SecretName
		if !slices.ContainsFunc(given.Secrets, func(v swarm.SecretSpec) bool { return v.Name == r.SecretName }) {
			s, err := secretKind.one(ctx, c.records(), r.SecretName)
			if err != nil {
				return err
			}
			r.SecretID = s.ID
		}
	}

	for _, r := range spec.Configs {
		r.ConfigID = r.ConfigName
		if !slices.ContainsFunc(given.Configs, func(v swarm.ConfigSpec) bool { return v.Name == r.ConfigName }) {
			s, err := configKind.one(ctx, c.records(), r.ConfigName)
			if err != nil {
				return err
			}
			r.ConfigID = s.ID
		}
	}
	return nil
}
