package site

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// dropPreviews takes the stacks that expire out of the manifest. A backup lacks their data, so a restore must not start them.
func (m *Manifest) dropPreviews() {
	isPreview := map[string]bool{}
	for _, record := range ofKind(m.Records, object.KeyPolicy) {
		var policy api.StackPolicy
		if json.Unmarshal(record.Value, &policy) == nil && policy.IsPreview() {
			isPreview[strings.TrimPrefix(record.Key, object.KeyPolicy)] = true
		}
	}

	isDropped := map[string]bool{} // by the service's name
	for _, service := range m.Services {
		isDropped[service.Spec.Name] = isPreview[service.Spec.Labels[api.LabelStack]] && api.IsTemporary(service.Spec.Labels)
	}
	m.Services = slices.DeleteFunc(m.Services, func(service *object.Service) bool { return isDropped[service.Spec.Name] })
	m.Bindings = slices.DeleteFunc(m.Bindings, func(binding *object.Binding) bool { return isDropped[binding.Service] })

	// A config's data follows the config.
	isDroppedConfig := map[string]bool{}
	m.Records = slices.DeleteFunc(m.Records, func(record Record) bool {
		kind := keyspace.Kind(record.Key)
		id := strings.TrimPrefix(record.Key, kind)
		switch kind {
		case object.KeyStack, object.KeyRelease, object.KeyVariables, object.KeyPolicy, object.KeyChange:
			stack, _, _ := strings.Cut(id, "/")
			return isPreview[stack]
		case object.KeyConfigData:
			return isDroppedConfig[id]
		case object.KeySecret, object.KeyConfig, keyspace.NetworkPrefix:
			isOwn := isPreview[stackOfObject(record)] && !m.isUsed(id)
			isDroppedConfig[id] = isOwn
			return isOwn
		}
		return false
	})
}

// stackOfObject returns the stack that has created a secret, a config or a network, or "".
func stackOfObject(record Record) string {
	var saved struct {
		Labels map[string]string
		Spec   swarm.Annotations
	}
	_ = json.Unmarshal(record.Value, &saved) // a damaged object stays in the backup
	return saved.Labels[api.LabelStack] + saved.Spec.Labels[api.LabelStack]
}

// isUsed reports whether one of the manifest's services refers to a secret, a config or a network by its ID.
func (m *Manifest) isUsed(id string) bool {
	return slices.ContainsFunc(m.Services, func(service *object.Service) bool {
		task := service.Spec.TaskTemplate
		return slices.ContainsFunc(task.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == id }) ||
			slices.ContainsFunc(task.ContainerSpec.Secrets, func(ref *swarm.SecretReference) bool { return ref.SecretID == id }) ||
			slices.ContainsFunc(task.ContainerSpec.Configs, func(ref *swarm.ConfigReference) bool { return ref.ConfigID == id })
	})
}
