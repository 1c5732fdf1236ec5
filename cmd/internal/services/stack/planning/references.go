package planning

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// ObjectKind is a kind of object that a service can refer to. The value is shown in messages.
type ObjectKind string

// The kinds of objects.
const (
	KindNetwork ObjectKind = "network"
	KindSecret  ObjectKind = "secret"
	KindConfig  ObjectKind = "config"
)

// ObjectRef is a reference to a network, a secret or a config by name.
type ObjectRef struct {
	Kind ObjectKind
	Name string
}

// ReferencesOf returns the networks, secrets and configs that a service refers to.
func ReferencesOf(spec swarm.ServiceSpec) []ObjectRef {
	var refs []ObjectRef
	for _, attachment := range spec.TaskTemplate.Networks {
		refs = append(refs, ObjectRef{KindNetwork, attachment.Target})
	}
	for _, secret := range spec.TaskTemplate.ContainerSpec.Secrets {
		refs = append(refs, ObjectRef{KindSecret, secret.SecretName})
	}
	// The service's HTTPS routes may take their certificates and passwords from secrets, and their error pages from configs.
	for _, name := range routing.Secrets(spec) {
		refs = append(refs, ObjectRef{KindSecret, name})
	}
	for _, name := range routing.Configs(spec) {
		refs = append(refs, ObjectRef{KindConfig, name})
	}
	for _, config := range spec.TaskTemplate.ContainerSpec.Configs {
		refs = append(refs, ObjectRef{KindConfig, config.ConfigName})
	}
	return refs
}

// OwnerOf returns the stack that an object belongs to. It is empty if there is none, or the object does not exist.
func (s *State) OwnerOf(ref ObjectRef) string {
	if ref.Kind == KindNetwork {
		if n := s.network(ref.Name); n != nil {
			return n.Spec.Labels[api.LabelStack]
		}
		return ""
	}

	candidates := s.Secrets
	if ref.Kind == KindConfig {
		candidates = s.Configs
	}
	for _, candidate := range candidates {
		if candidate.Name == ref.Name {
			return candidate.Labels[api.LabelStack]
		}
	}
	return ""
}

// hasObject reports whether the object that ref names exists.
func (s *State) hasObject(ref ObjectRef) bool {
	switch ref.Kind {
	case KindNetwork:
		return s.network(ref.Name) != nil
	case KindSecret:
		return idByName(s.Secrets, ref.Name) != ""
	case KindConfig:
		return idByName(s.Configs, ref.Name) != ""
	}
	return false
}

// DanglingReferences returns a message for each object that a release's services refer to, but that does not exist.
func DanglingReferences(state *State, release *api.ReleaseSpec) []string {
	var messages []string
	for _, service := range release.Services {
		for _, ref := range ReferencesOf(service.Spec) {
			if !state.hasObject(ref) {
				messages = append(messages, fmt.Sprintf("%s %s of %s has been removed: create it again, or deploy the files",
					ref.Kind, ref.Name, service.Spec.Name))
			}
		}
	}
	return messages
}
