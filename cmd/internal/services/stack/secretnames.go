package stack

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// StackSecretNames returns the names that a deploy's secrets get, by the names that the client proposes.
//
// A secret's name must change with its content. But names are stored unencrypted, so a hash in one would let guesses be checked.
// Content that the stack has already keeps its name, and new content gets a random one.
func (s *Stacks) StackSecretNames(ctx context.Context, name string, req api.StackSecrets) (map[string]string, error) {
	secrets, err := object.Secrets(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return nil, err
	}
	services, err := object.Services(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return nil, err
	}

	// If the same content is stored under two names, the one in use wins.
	secrets = xslices.Filter(secrets, func(secret *object.Secret) bool { return secret.Spec.Labels[api.LabelStack] == name })
	inUse := xslices.Filter(secrets, func(secret *object.Secret) bool {
		return slices.ContainsFunc(services, func(service *object.Service) bool {
			return slices.Contains(planning.ReferencesOf(service.Spec), planning.ObjectRef{Kind: planning.KindSecret, Name: secret.Spec.Name})
		})
	})

	names := map[string]string{}
	for _, wanted := range req.Secrets {
		existing, err := s.findSecret(slices.Concat(inUse, secrets), wanted)
		switch {
		case err != nil:
			return nil, err
		case existing != "":
			names[wanted.Name] = existing
		default:
			var suffix [4]byte
			rand.Read(suffix[:])
			names[wanted.Name] = fmt.Sprintf("%s.%x", withoutSuffix(wanted.Name), suffix)
		}
	}
	return names, nil
}

// findSecret returns the name of the first candidate that equals wanted but for its name's suffix, or "".
func (s *Stacks) findSecret(candidates []*object.Secret, wanted api.StackSecret) (string, error) {
	for _, secret := range candidates {
		spec := secret.Spec
		template := templateOf(spec)
		isAlike := withoutSuffix(spec.Name) == withoutSuffix(wanted.Name) && maps.Equal(spec.Labels, wanted.Labels) && template == wanted.Template
		if !isAlike {
			continue
		}

		data, err := s.Services.Sealer.Open(secret.Sealed)
		if err != nil {
			return "", fmt.Errorf("compare the data of secret %s: %w", spec.Name, err)
		}
		if digest.FromBytes(data) == wanted.Digest {
			return spec.Name, nil
		}
	}
	return "", nil
}

func templateOf(spec swarm.SecretSpec) string { return cmp.Or(spec.Templating, &swarm.Driver{}).Name }

func withoutSuffix(name string) string { return strings.TrimSuffix(name, path.Ext(name)) }
