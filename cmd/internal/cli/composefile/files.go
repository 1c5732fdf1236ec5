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
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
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

func fileReferences(project *Project, given *types.ServiceConfig) (all []fileReference) {
	add := func(kind, dir string, r types.FileReferenceConfig, declared types.FileObjectConfig) {
		if r.Target = cmp.Or(r.Target, r.Source); path.IsAbs(r.Target) {
			dir = "/"
		}
		r.Target = path.Join(dir, r.Target)
		all = append(all, fileReference{r, kind, declared})
	}

	for _, r := range given.Secrets {
		add(secrets, "/run/secrets", types.FileReferenceConfig(r), types.FileObjectConfig(project.model.Secrets[r.Source]))
	}
	for _, r := range given.Configs {
		add(configs, "/", types.FileReferenceConfig(r), types.FileObjectConfig(project.model.Configs[r.Source]))
	}
	return all
}

// fileTranslator translates the secrets and configs of a service, and chooses the owners and modes of their files.
type fileTranslator struct {
	given    *types.ServiceConfig
	project  *Project
	site     *Site
	checkout checkout.Checkout

	spec     *swarm.ServiceSpec
	run      *runOptions
	app      *Application
	contents contentStore
	report   reporter
}

// setFiles gives the service its secrets and configs.
func (tr *fileTranslator) setFiles() {
	tr.recordGivenAttributes()
	for _, r := range fileReferences(tr.project, tr.given) {
		if mounted(containerSpec(tr.spec), tr.run.host.Tmpfs, r.Target) { // as in compose, a volume wins
			continue
		}

		name, c := r.declared.Name, textContent(nil)
		if !r.declared.External {
			c = tr.contents.read(tr.spec.Name, r, tr.adjustAttributes(r.Target, tr.deployedAt(r.Target), r.Mode, r.UID))
		}
		file := tr.file(r, c)

		if r.kind == configs {
			if !r.declared.External {
				name = tr.contents.addConfig(name, c)
			}
			tr.addConfigReference(name, file)
			continue
		}

		if !r.declared.External {
			name = tr.contents.addSecret(name, c)
		}
		containerSpec(tr.spec).Secrets = append(containerSpec(tr.spec).Secrets,
			&swarm.SecretReference{SecretName: name, File: (*swarm.SecretReferenceFileTarget)(&file)})
	}
}

// inheritFiles gives the service its own copies of the files that volumes_from brings. The lender's go when its container ends.
func (s *service) inheritFiles() {
	own := containerSpec(&s.spec)
	for _, lender := range slices.Backward(s.lenders) { // the last one wins
		for _, r := range containerSpec(&lender.spec).Secrets {
			if !mounted(own, s.run.host.Tmpfs, r.File.Name) {
				own.Secrets = append(own.Secrets, r)
			}
		}
		for _, r := range containerSpec(&lender.spec).Configs {
			if !mounted(own, s.run.host.Tmpfs, r.File.Name) {
				own.Configs = append(own.Configs, r)
			}
		}
		for _, m := range containerSpec(&lender.spec).Mounts {
			if m.Type == mount.TypeImage && !mounted(own, s.run.host.Tmpfs, m.Target) {
				own.Mounts = append(own.Mounts, m)
			}
		}
	}
}

// file applies the owner and the mode that a reference asks for.
func (tr *fileTranslator) file(r fileReference, c content) swarm.ConfigReferenceFileTarget {
	file := c.target(r.Target)
	file.UID, file.GID = cmp.Or(r.UID, file.UID), cmp.Or(r.GID, file.GID)
	if r.Mode != nil {
		file.Mode = fs.FileMode(*r.Mode).Perm()
	}

	for _, id := range []string{file.UID, file.GID} {
		if _, err := strconv.ParseUint(id, 10, 32); err != nil {
			tr.report.refuse(r.kind, "the owner %q of %s is not a number: give the uid and gid that the name has in the image", id, r.Source)
		}
	}
	return file
}

// contentStore reads the project's own secrets and configs, and adds them to the application.
type contentStore struct {
	project  *Project
	existing ExistingData
	problems *problemList
	app      *Application
}

// read returns the content of a secret or config of the project's own, for the service with a full name. adjust is that of fileTree.
func (cs contentStore) read(service string, r fileReference, adjust func(string, *tar.Header)) content {
	d, limit := r.declared, api.MaxConfig
	if r.kind == secrets {
		limit = api.MaxSecret
	}
	refuse := func(key, format string, args ...any) {
		cs.problems.refuse([]string{r.kind, r.Source, key}, format, args...)
	}

	c := textContent([]byte(d.Content))
	running, isRunning := cs.runningSecret(service, r)
	_, set := cs.project.model.Environment[d.Environment]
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
	case isRunning && cs.existing.KeepsSecrets:
		c = running
	case isRunning:
		refuse("file", "%s does not exist: create it, or keep the running secret with minictl deploy --keep-secrets",
			cs.project.shown(d.File))
	case d.File != "":
		switch read, err := readContent(fileTree{root: d.File, adjust: adjust}, limit); {
		case errors.Is(err, fs.ErrNotExist):
			refuse("file", "%s does not exist: create it", cs.project.shown(d.File))
		case err != nil:
			refuse("file", "%s cannot travel, because %v: mount it under volumes", cs.project.shown(d.File), err)
		case read.directory() && (r.kind == secrets || d.TemplateDriver != ""):
			refuse("file", "%s is a directory: name each of its files", cs.project.shown(d.File))
		default:
			c = read
		}
	}

	if d.File != "/dev/null" {
		c.file = d.File
	}
	c.template = d.TemplateDriver
	maps.Copy(c.labels, d.Labels)
	return c
}

// addConfig adds a config to the application, and returns its full name.
func (cs contentStore) addConfig(name string, c content) string {
	spec := cs.project.spec(name, c)
	if !slices.ContainsFunc(cs.app.Configs, func(other swarm.ConfigSpec) bool { return other.Name == spec.Name }) {
		cs.app.Configs = append(cs.app.Configs, spec)
	}
	if c.file != "" {
		input := api.ProjectInput{Kind: api.InputConfig, Path: cs.project.sourcePath(c.file), Config: spec.Name, MountPoints: c.mountPoints}
		cs.app.inputs = append(cs.app.inputs, input)
	}
	return spec.Name
}

// addSecret adds a secret to the application, and returns its full name.
func (cs contentStore) addSecret(name string, c content) string {
	if c.file != "" {
		cs.app.inputs = append(cs.app.inputs, api.ProjectInput{Kind: api.InputSecret, Path: cs.project.sourcePath(c.file)})
	}
	if c.runningSecret != "" {
		return c.runningSecret
	}

	spec := cs.project.spec(name, c)
	if !slices.ContainsFunc(cs.app.Secrets, func(other swarm.SecretSpec) bool { return other.Name == spec.Name }) {
		cs.app.Secrets = append(cs.app.Secrets, swarm.SecretSpec{Annotations: spec.Annotations, Data: spec.Data, Templating: spec.Templating})
	}
	return spec.Name
}

func (tr *fileTranslator) addConfigReference(name string, file swarm.ConfigReferenceFileTarget) {
	containerSpec(tr.spec).Configs = append(containerSpec(tr.spec).Configs, &swarm.ConfigReference{ConfigName: name, File: &file})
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
