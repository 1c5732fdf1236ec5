package composefile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// enable turns on the profiles of the services that a command names, and applies --scale.
func enable(model *types.Project, o Options) (*types.Project, error) {
	all := slices.Sorted(maps.Keys(model.AllServices()))
	for _, name := range slices.Concat(o.Services, slices.Collect(maps.Keys(o.Scale))) {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("no such service: %s: the files have %s", name, strings.Join(all, ", "))
		}
	}

	if slices.ContainsFunc(o.Services, func(name string) bool { _, off := model.DisabledServices[name]; return off }) {
		profiles := slices.Clone(model.Profiles)
		for _, name := range o.Services {
			profiles = append(profiles, model.DisabledServices[name].Profiles...)
		}

		var err error
		if model, err = model.WithProfiles(profiles); err != nil {
			return nil, err
		}
	}

	for name, n := range o.Scale {
		if s, active := model.Services[name]; active {
			s.SetScale(n)
			model.Services[name] = s
		}
	}
	return model, nil
}

// isSelected reports whether the command may act on a service: it names that service, one that depends on it, or none.
func (p *Project) isSelected(service string) bool {
	found := false
	err := p.model.ForEachService(p.options.Services, func(name string, _ *types.ServiceConfig) error {
		found = found || name == service
		return nil
	}, types.IncludeDependencies)
	return found || err != nil
}

// ServiceNames returns the names that the files give the active services.
func (p *Project) ServiceNames() []string { return p.model.ServiceNames() }

// Select narrows an application to some services, by the files' names, and to those that they depend on unless alone is set. All
// are translated first, because where one runs depends on the others.
func (p *Project) Select(app *Application, names []string, alone bool) *Application {
	chosen := map[string]bool{}
	for _, name := range names {
		chosen[p.FullName(name)] = true
	}

	used := map[string]bool{}
	for _, s := range slices.Backward(app.Services) {
		if slices.Contains(names, s.Spec.Labels[api.LabelPreStartOf]) { // a hook is part of its service
			chosen[s.Spec.Name] = true
		}
		if !chosen[s.Spec.Name] {
			continue
		}
		for _, d := range s.DependsOn {
			chosen[d.Service] = chosen[d.Service] || !alone
		}
		uses(s.Spec, used)
	}

	out := *app
	out.Services = xslices.Filter(app.Services, func(s Service) bool { return chosen[s.Spec.Name] })
	out.Networks = xslices.Filter(app.Networks, func(n Network) bool { return used["network "+n.Name] })
	out.Volumes = xslices.Filter(app.Volumes, func(v Volume) bool { return used["volume "+v.Name] })
	out.Secrets = xslices.Filter(app.Secrets, func(s swarm.SecretSpec) bool { return used["secret "+s.Name] })
	out.Configs = xslices.Filter(app.Configs, func(c swarm.ConfigSpec) bool { return used["config "+c.Name] })
	out.Uploads = xslices.Filter(app.Uploads, func(u Upload) bool { return used["image "+u.Tag] })
	out.Builds = neededBuilds(app.Builds, used)

	for _, s := range app.Services {
		if !chosen[s.Spec.Name] {
			out.Inactive = append(slices.Clip(out.Inactive), s.Spec.Name)
		}
	}
	return &out
}

// neededBuilds returns the builds of the images that are used, and of those that these are built from.
func neededBuilds(all []Build, used map[string]bool) (out []Build) {
	for _, b := range slices.Backward(all) {
		base := func(later Build) bool {
			return slices.ContainsFunc(later.Args, func(arg string) bool { return strings.HasSuffix(arg, "://"+b.Image) })
		}
		if used["image "+strings.TrimSuffix(b.Image, ":latest")] || slices.ContainsFunc(out, base) {
			out = slices.Insert(out, 0, b)
		}
	}
	return out
}

// uses notes what a spec refers to, as "KIND NAME".
func uses(spec swarm.ServiceSpec, used map[string]bool) {
	c := spec.TaskTemplate.ContainerSpec
	for _, ref := range api.ImagesOf(c) {
		used["image "+strings.TrimSuffix(ref, ":latest")] = true
	}
	for _, n := range spec.TaskTemplate.Networks {
		used["network "+n.Target] = true
	}
	for _, m := range c.Mounts {
		used["volume "+m.Source] = used["volume "+m.Source] || m.Type == mount.TypeVolume
	}
	for _, r := range c.Secrets {
		used["secret "+r.SecretName] = true
	}
	for _, name := range routing.Secrets(spec) {
		used["secret "+name] = true
	}
	for _, name := range routing.Configs(spec) {
		used["config "+name] = true
	}
	for _, r := range c.Configs {
		used["config "+r.ConfigName] = true
	}
}

// FullName returns the cluster's name for a service of the files.
func (p *Project) FullName(service string) string {
	return p.fullName(service)
}
