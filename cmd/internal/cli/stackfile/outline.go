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
)

// Outlines returns the services' specs without their configs and the IDs of their secrets. It leaves out what cannot be loaded, for which
// docker's command fails before it writes a service.
func (s *Stack) Outlines(stack string, environ []string) (out []swarm.ServiceSpec) {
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
		return nil
	}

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
