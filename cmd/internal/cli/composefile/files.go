package composefile

import (
	"archive/tar"
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// The two kinds of files that a service can be given, by their keys.
const (
	secrets = "secrets"
	configs = "configs"
)

// fileReference is a service's use of a secret or a config. Its target is absolute.
type fileReference struct {
	types.FileReferenceConfig
	kind     string
	declared types.FileObjectConfig
}

func (s *service) references() (all []fileReference) {
	add := func(kind, dir string, r types.FileReferenceConfig, declared types.FileObjectConfig) {
		if r.Target = cmp.Or(r.Target, r.Source); path.IsAbs(r.Target) {
			dir = "/"
		}
		r.Target = path.Join(dir, r.Target)
		all = append(all, fileReference{r, kind, declared})
	}

	for _, r := range s.Secrets {
		add(secrets, "/run/secrets", types.FileReferenceConfig(r), types.FileObjectConfig(s.t.model.Secrets[r.Source]))
	}
	for _, r := range s.Configs {
		add(configs, "/", types.FileReferenceConfig(r), types.FileObjectConfig(s.t.model.Configs[r.Source]))
	}
	return all
}

// setFiles gives the service its secrets and configs.
func (s *service) setFiles() {
	s.recordGivenAttributes()
	for _, r := range s.references() {
		if mounted(s.container(), s.host.Tmpfs, r.Target) { // as in compose, a volume wins
			continue
		}

		name, c := r.declared.Name, textContent(nil)
		if !r.declared.External {
			c = s.t.read(r, s.adjustAttributes(r.Target, r.Mode, r.UID))
		}
		file := s.file(r, c)

		if r.kind == configs {
			if !r.declared.External {
				name = s.t.addConfig(name, c)
			}
			s.addConfigReference(name, file)
			continue
		}

		if !r.declared.External {
			name = s.t.addSecret(name, c)
		}
		s.container().Secrets = append(s.container().Secrets,
			&swarm.SecretReference{SecretName: name, File: (*swarm.SecretReferenceFileTarget)(&file)})
	}
}

// inheritFiles gives the service its own copies of the files that volumes_from brings. The lender's go when its container ends.
func (s *service) inheritFiles() {
	own := s.container()
	for _, lender := range slices.Backward(s.lenders) { // the last one wins
		for _, r := range lender.container().Secrets {
			if !mounted(own, s.host.Tmpfs, r.File.Name) {
				own.Secrets = append(own.Secrets, r)
			}
		}
		for _, r := range lender.container().Configs {
			if !mounted(own, s.host.Tmpfs, r.File.Name) {
				own.Configs = append(own.Configs, r)
			}
		}
	}
}

// file applies the owner and the mode that a reference asks for.
func (s *service) file(r fileReference, c content) swarm.ConfigReferenceFileTarget {
	file := c.target(r.Target)
	file.UID, file.GID = cmp.Or(r.UID, file.UID), cmp.Or(r.GID, file.GID)
	if r.Mode != nil {
		file.Mode = fs.FileMode(*r.Mode).Perm()
	}

	for _, id := range []string{file.UID, file.GID} {
		if _, err := strconv.ParseUint(id, 10, 32); err != nil {
			s.refuse(r.kind, "the owner %q of %s is not a number: give the uid and gid that the name has in the image", id, r.Source)
		}
	}
	return file
}

// read returns the content of a secret or config of the project's own. adjust is that of fileTree.
func (t *translation) read(r fileReference, adjust func(string, *tar.Header)) content {
	d, limit := r.declared, api.MaxConfig
	if r.kind == secrets {
		limit = api.MaxSecret
	}
	refuse := func(key, format string, args ...any) { t.refuse([]string{r.kind, r.Source, key}, format, args...) }

	c := textContent([]byte(d.Content))
	_, set := t.model.Environment[d.Environment]
	switch {
	case d.Driver != "" || len(d.DriverOpts) > 0:
		refuse("driver", "drivers are not supported: use file, environment or external")
	case d.TemplateDriver != "" && d.TemplateDriver != "golang":
		refuse("template_driver", "%q is unknown: there is only golang", d.TemplateDriver)
	case d.Environment != "" && d.Content == "" && !set:
		refuse("environment", "%s is not set: export it, or add it to .env", d.Environment)
	case len(d.Content) >= limit:
		refuse("content", "it is larger than %d KiB: put it into the image or a volume", limit>>10)
	case d.File == "/dev/null": // a way to make a secret optional
	case d.File != "":
		switch read, err := readContent(fileTree{root: d.File, adjust: adjust}, limit); {
		case errors.Is(err, fs.ErrNotExist):
			refuse("file", "%s does not exist: create it", t.shown(d.File))
		case err != nil:
			refuse("file", "%s cannot travel, because %v: mount it under volumes", t.shown(d.File), err)
		case read.directory() && (r.kind == secrets || d.TemplateDriver != ""):
			refuse("file", "%s is a directory: name each of its files", t.shown(d.File))
		default:
			c = read
		}
	}

	c.template = d.TemplateDriver
	maps.Copy(c.labels, d.Labels)
	return c
}

// addConfig adds a config to the application, and returns its full name.
func (t *translation) addConfig(name string, c content) string {
	spec := t.spec(name, c)
	if !slices.ContainsFunc(t.app.Configs, func(other swarm.ConfigSpec) bool { return other.Name == spec.Name }) {
		t.app.Configs = append(t.app.Configs, spec)
	}
	return spec.Name
}

// addSecret adds a secret to the application, and returns its full name.
func (t *translation) addSecret(name string, c content) string {
	spec := t.spec(name, c)
	if !slices.ContainsFunc(t.app.Secrets, func(other swarm.SecretSpec) bool { return other.Name == spec.Name }) {
		t.app.Secrets = append(t.app.Secrets, swarm.SecretSpec{Annotations: spec.Annotations, Data: spec.Data, Templating: spec.Templating})
	}
	return spec.Name
}

func (s *service) addConfigReference(name string, file swarm.ConfigReferenceFileTarget) {
	s.container().Configs = append(s.container().Configs, &swarm.ConfigReference{ConfigName: name, File: &file})
}

// RenameSecrets gives the application's own secrets other names. names has the new ones by the old ones.
func (a *Application) RenameSecrets(names map[string]string) {
	rename := func(name string) string { return cmp.Or(names[name], name) }
	for i := range a.Secrets {
		a.Secrets[i].Name = rename(a.Secrets[i].Name)
	}

	for i, s := range a.Services {
		for _, ref := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
			ref.SecretName = rename(ref.SecretName)
		}
		routes := routing.Of(s.Spec)
		routing.RenameSecrets(routes, rename)
		a.Services[i].Spec = routing.With(s.Spec, routes)
	}
}
