package composefile

import (
	"iter"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// translation is the work of turning a Project into an Application.
type translation struct {
	*Project
	site     Site
	checkout checkout.Checkout
	app      Application
	problems problemList

	services   map[string]*service // the active ones, by the files' names
	folder     *folder
	copiedDirs []string // the directories of hosts that have x-copies
	mustExist  []string // their volumes, if create_host_path is false
}

// Application says what the project means on a site. Its error lists all that cannot be honoured.
func (p *Project) Application(site Site) (*Application, error) {
	return p.applicationFrom(checkout.Of(p.files[0].Filename), site)
}

func (p *Project) applicationFrom(from checkout.Checkout, site Site) (*Application, error) {
	t := &translation{Project: p, site: site, checkout: from, app: Application{Name: p.Name}, problems: slices.Clone(p.problems)}
	t.app.deployed = value(site.ExistingData).Services
	t.app.GivenAttributes = map[string]api.GivenAttributes{}
	t.folder = newFolder(t)
	t.readBindCopies()
	t.services = map[string]*service{}
	for name, config := range p.model.Services {
		t.services[name] = t.newService(config)
	}

	ordered := t.ordered()
	for _, s := range ordered {
		s.translate()
	}
	t.folder.explain()
	t.addBuilds(ordered)
	t.addNetworks()
	t.place(ordered)
	t.refuseConflicts(ordered)
	t.refuseIdleLabels()

	for _, s := range ordered {
		t.app.Services = append(t.app.Services, s.finish())
	}
	if len(t.problems) > 0 {
		return nil, p.refusal(t.problems)
	}

	for name := range sorted(p.model.DisabledServices) {
		t.app.Inactive = append(t.app.Inactive, t.fullName(name))
	}
	for _, v := range t.folder.volumes() {
		t.app.Volumes = append(t.app.Volumes, v)
		for _, s := range t.app.Services { // only PlanEdits gives a volume other files
			api.SetVolumeFiles(s.Spec.TaskTemplate.ContainerSpec, v.Name, v.source.deployed)
		}
	}
	t.app.allVolumes = t.app.Volumes
	t.noteTraps(ordered)
	return &t.app, nil
}

// ordered returns the services, each after those that it depends on. The loader has refused cycles.
func (t *translation) ordered() (out []*service) {
	begun := map[*service]bool{}

	var visit func(s *service)
	visit = func(s *service) {
		if s == nil || begun[s] {
			return
		}
		begun[s] = true

		for name := range sorted(s.DependsOn) {
			visit(t.services[name])
		}
		out = append(out, s)
	}

	for _, s := range sorted(t.services) {
		visit(s)
	}
	return out
}

// labels returns a copy of some labels with the stack's.
func (p *Project) labels(own map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, own)
	out[api.LabelStack] = p.Name
	return out
}

func (t *translation) reporterFor(service string) reporter {
	return reporter{name: service, fullName: t.fullName(service), problems: &t.problems, app: &t.app}
}

func (t *translation) contents() contentStore {
	return contentStore{project: t.Project, existing: value(t.site.ExistingData), problems: &t.problems, app: &t.app}
}

// appendNew appends the values that a list does not have yet.
func appendNew[T comparable](list []T, values ...T) []T {
	for _, v := range values {
		if !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

// sorted iterates over a map in the order of its keys, so that the same files give the same Application.
func sorted[M ~map[string]V, V any](m M) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

// value returns what p points to, or the zero value.
func value[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
