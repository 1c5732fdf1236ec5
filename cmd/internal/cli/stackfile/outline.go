package stackfile

import (
	"cmp"
	"strings"

	"github.com/docker/cli/cli/compose/convert"
	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	"github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/swarm"
	"github.com/sirupsen/logrus"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// Outlines returns the services' specs without their configs and the IDs of their secrets. It leaves out what cannot be converted,
// for which docker's command fails before it writes a service.
func (s *Stack) Outlines(stack string, environ []string) (out []swarm.ServiceSpec) {
	config := s.load(environ)
	namespace := convert.NewNamespace(stack)
	for _, service := range config.Services {
		var secrets []*swarm.SecretReference
		for _, secret := range service.Secrets {
			secrets = append(secrets, &swarm.SecretReference{
				SecretName: cmp.Or(config.Secrets[secret.Source].Name, namespace.Scope(secret.Source)),
				File:       &swarm.SecretReferenceFileTarget{Name: cmp.Or(secret.Target, secret.Source)},
			})
		}
		service.CredentialSpec = types.CredentialSpecConfig{} // it may name a config
		if spec, err := convert.Service(namespace, service, config.Networks, config.Volumes, secrets, nil); err == nil {
			out = append(out, spec)
		}
	}
	return out
}

// Needs are the names of the external objects that a stack's services use.
type Needs struct{ Networks, Secrets, Configs []string }

// Needs returns what must exist before a deploy.
func (s *Stack) Needs(environ []string) (needs Needs) {
	config := s.load(environ)
	for _, service := range config.Services {
		for key := range service.Networks {
			if network := config.Networks[key]; network.External.External {
				needs.Networks = append(needs.Networks, network.Name)
			}
		}
		for _, used := range service.Secrets {
			if secret := config.Secrets[used.Source]; secret.External.External {
				needs.Secrets = append(needs.Secrets, secret.Name)
			}
		}
		for _, used := range service.Configs {
			if file := config.Configs[used.Source]; file.External.External {
				needs.Configs = append(needs.Configs, file.Name)
			}
		}
	}
	needs.Networks = xslices.SortedUnique(needs.Networks)
	needs.Secrets = xslices.SortedUnique(needs.Secrets)
	needs.Configs = xslices.SortedUnique(needs.Configs)
	return needs
}

// Contents returns the secrets and configs that a deploy writes. It fails if one's file cannot be read.
func (s *Stack) Contents(stack string, environ []string) ([]swarm.SecretSpec, []swarm.ConfigSpec, error) {
	config, namespace := s.load(environ), convert.NewNamespace(stack)
	secrets, err := convert.Secrets(namespace, config.Secrets)
	if err != nil {
		return nil, nil, err
	}
	configs, err := convert.Configs(namespace, config.Configs)
	return secrets, configs, err
}

// load returns the files as docker's command reads them. The result is empty if that fails, which the command does before any change.
func (s *Stack) load(environ []string) *types.Config {
	details := types.ConfigDetails{WorkingDir: s.Dir, Environment: map[string]string{}}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		details.Environment[name] = value
	}
	for _, f := range s.files {
		written, _ := loader.ParseYAML(f.text) // again, because the loader changes it
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: f.name, Config: written})
	}
	details.Version = schema.Version(details.ConfigFiles[0].Config)

	defer logrus.SetLevel(logrus.GetLevel())
	logrus.SetLevel(logrus.ErrorLevel) // the loader would give its warnings a second time
	config, err := loader.Load(details)
	if err != nil {
		return &types.Config{}
	}
	return config
}
