package stack

import (
	"context"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// adaptOlderRequest keeps a client that does not know the rule labels, random names of secrets or edits of volumes from undoing them.
func (s *Stacks) adaptOlderRequest(ctx context.Context, state *clusterState, req api.StackDeploy) error {
	if isRollbackRequest(req) {
		return nil
	}
	for i, service := range req.Spec.Services {
		req.Spec.Services[i].Spec = state.withPresentRules(service.Spec) // so that the same files make no new release
		keepDockerSocket(state, service.Spec)
	}
	if req.SendsEdits {
		return nil
	}
	keepProjectFiles(state, req.Spec)

	for _, service := range req.Spec.Services {
		current := state.service(service.Spec.Name)
		if current == nil {
			continue
		}
		if given := current.Spec.Labels[api.LabelGivenAttributes]; given != "" {
			service.Spec.Labels[api.LabelGivenAttributes] = given
		}
		for _, ref := range service.Spec.TaskTemplate.ContainerSpec.Secrets {
			if err := s.keepSecretName(ctx, ref, current.Spec.TaskTemplate.ContainerSpec.Secrets); err != nil {
				return err
			}
		}
	}
	return nil
}

// keepDockerSocket gives a spec that lacks api.LabelDockerSocket the value that its service has.
func keepDockerSocket(state *clusterState, spec swarm.ServiceSpec) {
	current := state.service(spec.Name)
	labels := spec.TaskTemplate.ContainerSpec.Labels
	if current == nil || labels == nil || labels[api.LabelDockerSocket] != "" || len(api.DockerMounts(spec)) == 0 {
		return
	}
	if stored := current.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelDockerSocket]; stored != "" {
		labels[api.LabelDockerSocket] = stored
	}
}

// keepProjectFiles makes a release ask for the files that the stack's volumes have now.
func keepProjectFiles(state *clusterState, release *api.ReleaseSpec) {
	for volume, config := range presentFiles(state) {
		for _, service := range release.Services {
			api.SetProjectFilesConfig(service.Spec.TaskTemplate.ContainerSpec, volume, config)
		}
	}
}

// keepSecretName points a reference to one of a service's current secrets, if that differs only in its name's suffix.
func (s *Stacks) keepSecretName(ctx context.Context, ref *swarm.SecretReference, current []*swarm.SecretReference) error {
	isCurrent := map[string]bool{}
	for _, currentRef := range current {
		isCurrent[currentRef.SecretName] = true
	}
	if isCurrent[ref.SecretName] {
		return nil
	}

	secrets, err := object.Secrets(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return err
	}
	requested := xslices.Filter(secrets, func(secret *object.Secret) bool {
		return secret.Spec.Name == ref.SecretName && secret.Spec.Labels[api.LabelDeploy] == api.RoleFile
	})
	if len(requested) == 0 {
		return nil // the client creates it after its dry run
	}
	data, err := s.Services.Sealer.Open(requested[0].Sealed)
	if err != nil {
		return err
	}

	spec := requested[0].Spec
	wanted := api.StackSecret{Name: spec.Name, Labels: spec.Labels, Template: templateOf(spec), Digest: digest.FromBytes(data)}
	name, err := s.findSecret(xslices.Filter(secrets, func(secret *object.Secret) bool { return isCurrent[secret.Spec.Name] }), wanted)
	if name != "" {
		ref.SecretName = name
	}
	return err
}
