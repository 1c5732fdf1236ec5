package stackfile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	"github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/swarm"
)

var outlinedKeys = []string{"image", "volumes", "environment", "env_file", "secrets", "deploy"}

// Outlines returns as much of the services as an api.StackCheck has, or nothing if the files cannot be loaded.
func (s *Stack) Outlines(stack string, environ []string) (out []swarm.ServiceSpec) {
	details := types.ConfigDetails{WorkingDir: s.Dir, Environment: map[string]string{}}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		details.Environment[name] = value
	}
	for _, f := range s.files {
		written, _ := loader.ParseYAML(f.text) // again, because the loader changes it
		// The loader would warn of other keys a second time.
		for _, n := range (node{value: written}).find("services.*") {
			keys, _ := n.value.(map[string]any)
			maps.DeleteFunc(keys, func(key string, _ any) bool { return !slices.Contains(outlinedKeys, key) })
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: f.name, Config: written})
	}
	details.Version = schema.Version(details.ConfigFiles[0].Config)

	config, err := loader.Load(details)
	if err != nil {
		return nil
	}

	namespace := convert.NewNamespace(stack)
	for _, service := range config.Services {
		mounts, _ := convert.Volumes(service.Volumes, config.Volumes, namespace) // the deploy says what is wrong with them
		container := &swarm.ContainerSpec{Image: service.Image, Mounts: mounts}
		for name, value := range service.Environment {
			if value != nil {
				container.Env = append(container.Env, name+"="+*value)
			}
		}
		for _, secret := range service.Secrets {
			container.Secrets = append(container.Secrets, &swarm.SecretReference{
				SecretName: cmp.Or(config.Secrets[secret.Source].Name, namespace.Scope(secret.Source)),
				File:       &swarm.SecretReferenceFileTarget{Name: cmp.Or(secret.Target, secret.Source)},
			})
		}
		out = append(out, swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: namespace.Scope(service.Name), Labels: convert.AddStackLabel(namespace, service.Deploy.Labels)},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: container, Placement: &swarm.Placement{Constraints: service.Deploy.Placement.Constraints}},
		})
	}
	return out
}
