package control

import (
	"cmp"
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// CheckDraft returns why ServiceCreate or ServiceUpdate would refuse a spec, as far as that does not depend on networks, secrets,
// configs and other services. It also returns the image that the service would run. It stores nothing.
func (c *Control) CheckDraft(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (imageRef string, err error) {
	spec = api.CloneSpec(spec)
	spec.TaskTemplate.Networks = nil
	if container := spec.TaskTemplate.ContainerSpec; container != nil {
		container.Secrets, container.Configs = nil, nil
	}
	if err := normalise(&spec); err != nil {
		return "", err
	}
	if err := check(&spec); err != nil {
		return "", err
	}

	all, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return "", err
	}
	var was *object.Service
	for _, s := range all {
		if s.Spec.Name == spec.Name {
			was = s
		}
	}

	// Run options may name networks.
	if options := object.ParseOptions(spec.TaskTemplate); was == nil && !options.IsSet() {
		if err := c.Checker().checkRunnable(ctx, &spec, options, nil); err != nil {
			return "", err
		}
	}

	container := spec.TaskTemplate.ContainerSpec
	if was == nil {
		if spec.Labels[api.LabelBackupExclude] == "" { // nothing depends on the image, so spare its registry a request
			return container.Image, nil
		}
		resolved, _ := c.Pinner().chooseImage(ctx, &spec, nil, o.RegistryAuth)
		return resolved.Ref, nil
	}

	if err := sameKind(&was.Spec, &spec); err != nil {
		return "", err
	}
	auth, err := authOf(was, o)
	if err != nil {
		return "", err
	}
	spec.TaskTemplate.ForceUpdate = was.Spec.TaskTemplate.ForceUpdate // as stack deploy keeps it
	resolved, _ := c.Pinner().chooseImage(ctx, &spec, was, auth)
	container.Image = resolved.Ref
	return resolved.Ref, c.checkImageVolumes(ctx, was, spec, o)
}

// CheckDraftPorts returns the conflict of ports that writing some specs may meet, in whichever order that is done. It leaves out the
// services that are removed first.
func (c *Control) CheckDraftPorts(ctx context.Context, specs []swarm.ServiceSpec, isRemoved func(swarm.ServiceSpec) bool) error {
	stored, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return err
	}
	holders := xslices.Filter(stored, func(s *object.Service) bool { return !isRemoved(s.Spec) })

	for _, spec := range specs {
		draft := &object.Service{ID: "in the same files", Spec: api.CloneSpec(spec), Options: object.ParseOptions(spec.TaskTemplate)}
		others := xslices.Filter(holders, func(s *object.Service) bool { return s.Spec.Name != spec.Name })
		if err := cmp.Or(normaliseEndpoint(&draft.Spec), portsFree(held(draft), others)); err != nil {
			return fmt.Errorf("%s: %w", spec.Name, err)
		}
		holders = append(holders, draft)
	}
	return nil
}

// CheckSecretDraft returns why SecretUpdate would refuse a spec, or SecretCreate if no secret has its name. It stores nothing.
func (c Contents) CheckSecretDraft(ctx context.Context, spec swarm.SecretSpec) error {
	stored, err := secretKind.one(ctx, c.records, spec.Name)
	switch {
	case errdefs.IsNotFound(err):
		return cmp.Or(checkNewSecret(spec), checkSecret(spec.Annotations, spec.Data))
	case err != nil:
		return err
	}
	return c.checkSecretUpdate(stored, spec)
}

// CheckConfigDraft is CheckSecretDraft for a config.
func (c Contents) CheckConfigDraft(ctx context.Context, spec swarm.ConfigSpec) error {
	stored, err := configKind.one(ctx, c.records, spec.Name)
	switch {
	case errdefs.IsNotFound(err):
		return cmp.Or(checkNewConfig(spec), checkConfig(spec))
	case err != nil:
		return err
	}
	return checkConfigUpdate(stored, spec)
}
