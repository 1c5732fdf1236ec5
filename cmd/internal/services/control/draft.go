package control

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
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
