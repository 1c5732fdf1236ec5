package composefile

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"
	"go.yaml.in/yaml/v3"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Cluster is what a cluster has of a stack.
type Cluster struct {
	Hosts    []string
	Stack    api.Stack
	Services []swarm.ServiceSpec // the stack's
	Bindings []api.Binding       // of all stacks
	Configs  []swarm.Config

	OtherServices []swarm.ServiceSpec
}

// Caller is where a deploy is run from.
type Caller struct {
	Host         string // that it talks to
	Local        bool   // it runs on that host
	Chosen       string // --home
	Recreates    bool   // --force-recreate
	KeepsSecrets bool   // --keep-secrets
}

// Site returns where a project's stack is. Deploying from elsewhere must never leave its data behind.
func (p *Project) Site(c Cluster, from Caller) Site {
	had := c.had()
	// Until a release has succeeded, a wrong owner or mode may be what the user is mending.
	had.KeepsAttributes = c.Stack.Current() != nil && !from.Recreates
	had.KeepsSecrets = from.KeepsSecrets
	had.HasOneHost = len(c.Hosts) == 1
	if c.Stack.Current() != nil {
		had.RelativeMounts = c.Stack.RelativeMounts
		had.GivenAttributes = c.Stack.GivenAttributes
	}
	if from.Chosen != "" {
		had.KeptOn = nil
	}

	var site Site
	if was := c.Stack; len(was.Releases) > 0 && was.Home != "" {
		site = p.nextSite(Site{Home: was.Home, Folder: was.Folder, ExistingData: had}, from)
	} else {
		site = p.firstSite(c, had, from)
	}
	if from.Chosen != "" || had.HasOneHost {
		site.Host = site.Home
	}
	return site
}

// had returns the volumes in which the stack has data, and where.
func (c Cluster) had() *ExistingData {
	had := &ExistingData{Left: map[string][]string{}, KeptOn: map[string]string{}, Services: c.Services, Configs: c.Configs}
	had.OtherServices = c.OtherServices
	running := had.Running()
	for _, spec := range running {
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			had.Mounted = append(had.Mounted, m.Source)
		}
	}

	last := maps.Clone(running)
	for _, spec := range c.Stack.Left {
		if _, runs := running[spec.Name]; !runs {
			last[spec.Name] = spec
		}
	}
	for name, spec := range last {
		if host := HostOf(value(spec.TaskTemplate.Placement).Constraints); slices.Contains(c.Hosts, host) {
			had.KeptOn[name] = host
		}
	}

	for _, b := range c.Bindings {
		_, runs := running[b.Service]
		if b.IsDirectory() {
			if b.Status == api.Bound && slices.Contains(c.Hosts, b.Node) {
				had.KeptOn[b.Service] = b.Node
			}
			continue
		}
		if !runs {
			had.Left[b.Service] = append(had.Left[b.Service], b.Volume)
		}

		scaledAway := b.Status != api.Bound && slices.ContainsFunc(c.Bindings, func(o api.Binding) bool {
			return o.Service == b.Service && o.Volume == b.Volume && o.Status == api.Bound
		})
		if slices.Contains(c.Hosts, b.Node) && !scaledAway {
			anonymous := api.IsAnonymousVolumeOf(b.Service, b.Volume) && (!runs || b.Status == api.Bound)
			had.VolumeBindings = append(had.VolumeBindings, VolumeBinding{b.Service, b.Volume, b.Node, anonymous})
		}
	}
	return had
}

// Running returns the specs of the stack's services, by name.
func (h *ExistingData) Running() map[string]swarm.ServiceSpec {
	specs := map[string]swarm.ServiceSpec{}
	for _, deployed := range h.Services {
		specs[deployed.Name] = deployed
	}
	return specs
}

// nextSite returns the site of a stack that has one. Its folder follows only if the user says so, or it is gone.
func (p *Project) nextSite(site Site, from Caller) Site {
	site.Home = cmp.Or(from.Chosen, site.Home)
	if site.Here = from.on(site.Home); site.Here && site.Folder != "" {
		if _, err := os.Stat(site.Folder); from.Chosen != "" || errors.Is(err, fs.ErrNotExist) {
			site.Folder = p.Dir
		}
	}
	return site
}

// firstSite returns the site of a stack that is new, or was removed and has left data.
func (p *Project) firstSite(c Cluster, had *ExistingData, from Caller) Site {
	app, err := p.Application(Site{Home: from.Host, ExistingData: had})
	if err != nil { // it cannot do without its folder, or is about to be refused
		app = &Application{}
	}

	var homes, copies []string // the hosts with volumes of the services that need a machine, and with those that stand for the folder
	for _, b := range had.VolumeBindings {
		if slices.ContainsFunc(app.Services, func(v Service) bool { return v.AtHome && v.NeedsMachine && v.Spec.Name == b.Service }) {
			homes = append(homes, b.Host)
		}
		if slices.ContainsFunc(app.Volumes, func(v Volume) bool { return v.Seed != nil && v.Name == b.Volume }) {
			copies = append(copies, b.Host)
		}
	}
	if slices.Contains(homes, from.Host) {
		homes = []string{from.Host}
	}

	var was api.StackSite
	switch {
	case !slices.Contains(c.Hosts, c.Stack.Home):
	case c.Stack.WritesHostPaths:
		was = c.Stack.StackSite
	case len(copies) > 0 || slices.ContainsFunc(app.Services, func(v Service) bool { return v.AtHome && v.NeedsMachine }):
		// The volumes only suggest the home. They are on the project's host, which may lack the paths that the services read.
		was.Home = c.Stack.Home
	}

	site := Site{Home: cmp.Or(slices.Concat([]string{from.Chosen, was.Home}, homes, copies, []string{from.Host})...), ExistingData: had}
	switch site.Here = from.on(site.Home); {
	case len(copies) > 0 && was.Folder == "":
	case site.Here:
		site.Folder = p.Dir
	case site.Home == was.Home:
		site.Folder = was.Folder
	}
	return site
}

// on reports whether the command runs on a host.
func (c Caller) on(host string) bool { return c.Local && host == c.Host }

// IsNamedAfterFolder reports whether nobody has chosen the project's name, so that another project may have it by chance.
func (p *Project) IsNamedAfterFolder() bool {
	return !p.named && !slices.ContainsFunc(p.files, func(f types.ConfigFile) bool {
		var top struct{ Name string }
		return yaml.Unmarshal(f.Content, &top) == nil && top.Name != ""
	})
}
