// Package plan decides what minictl adopt does: which projects move together, what is copied, what stands in the way, and what will not
// follow. It reads nothing but its arguments.
package plan

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/runtime/image"
)

// largeLayer is the size from which the files that a container has written outside its mounts get a note.
const largeLayer = 10 << 20

// manyRestarts is the number of restarts from which a container may be in a crash loop.
const manyRestarts = 3

// Project is a project's files.
type Project struct {
	Name, Dir string
	Model     *types.Project
	// App is their translation, with the names of anonymous volumes.
	App *composefile.Application
	// IsNamedByFlag is set if the folder and the files would give the project another name.
	IsNamedByFlag bool
}

// Host is what minictl has.
type Host struct {
	Name     string
	NodeID   string
	Record   adoption.Record
	Services []swarm.ServiceSpec // of the whole cluster
	Networks []string
	Volumes  map[string]HostVolume
	// Unreachable has the hosts that are down with a replica that may still write to a file server or a disk, by stack.
	Unreachable map[string][]string
}

// HostVolume is one of minictl's volumes that matters to a move.
type HostVolume struct {
	Dir      string // empty unless this host has the volume in its own directory
	HasFiles bool
	Created  string
	// HasChanged is set if its files are no longer those that an undo has carried back to Docker.
	HasChanged bool
	// HasOptions is set if the volume stands for a directory, a disk or a file server.
	HasOptions bool
	// Elsewhere names the host that has the volume's current data, if that is another.
	Elsewhere string
	// Containers names those that use the volume, and are no service's.
	Containers []string
}

// Plan is the move of one group.
type Plan struct {
	Group
	Move adoption.Move

	Images []Image
	// Volumes and Networks are created before the deploy.
	Volumes   []client.VolumeCreateOptions
	Networks  []composefile.Network
	Hostnames []api.ReplicaHostname

	// Refusals keep the group in Docker. Notes say what will not follow. Each has its cure.
	Refusals, Notes []string

	inv  *docker.Inventory
	host Host
}

// Image is an image that Docker's containers have.
type Image struct {
	ID  string // Docker's
	Tag string
}

// ImageOf returns the image of a container, under the tag by which its service knows the image.
func ImageOf(c docker.Container, ref string) Image {
	tag := image.TagOf(ref)
	if tag == "" || image.IsID(ref) {
		tag = Image{ID: c.Details.Image, Tag: ref}.Alias()
	}
	return Image{ID: c.Details.Image, Tag: tag}
}

// Alias returns another tag in the image's repository, which no other image has.
func (i Image) Alias() string {
	return fmt.Sprintf("%s:adopted-%.12s", image.Repository(i.Tag), strings.TrimPrefix(i.ID, "sha256:"))
}

// New plans the move of a group. projects lacks those whose files cannot be read.
func New(group Group, projects []Project, inv *docker.Inventory, host Host) *Plan {
	p := &Plan{Group: group, inv: inv, host: host}
	p.Move = adoption.Move{Projects: group.Projects, State: adoption.Copying, DockerRoot: inv.Root}
	containers := inv.Of(group.Projects...)
	for _, c := range containers {
		c.Compose = ComposeCommand(c)
		p.Move.Containers = append(p.Move.Containers, c.Container)
		p.Move.Networks = sortedUnique(append(p.Move.Networks, c.Networks()...))
	}
	p.Move.Checks = checksOf(containers)

	for _, project := range projects {
		p.addProject(project)
	}
	p.addNetworks(projects)
	p.checkOutsiders(containers)

	if earlier := host.Record.Of(group.Projects[0]); earlier != nil && earlier.State == adoption.Deploying {
		p.Move = *earlier // it has the restart policies, and minictl has the data
		p.checkCopiesRemain()
	} else {
		p.checkStacks()
		p.checkHostVolumes()
	}
	p.Refusals = slices.Compact(p.Refusals)
	return p
}

func (p *Plan) addProject(project Project) {
	var differing []string
	for _, c := range p.inv.Of(project.Name) {
		spec, isDefined := specOf(project.App.Specs(), project.Name, c.Service)
		img := p.inv.Images[c.Details.Image]
		switch {
		case !isDefined && !c.Runs:
			p.note("%s is stopped, and the files of %s no longer have it. It stays in Docker with its anonymous volumes", c.Name, project.Name)
			continue
		case !isDefined:
			differing = append(differing, c.Name+" is not in the files")
			continue
		case img == nil:
			p.refuse("Docker no longer has the image of %s, so it cannot be copied. %s can move after its next update", c.Name, project.Name)
			continue
		}

		compared := comparison{project: project, service: project.Model.Services[c.Service], container: c, image: *img}
		names := sortedUnique(append(compared.differences(), p.addVolumes(c, spec)...))
		if len(names) > 0 && c.Runs {
			differing = append(differing, c.Name+" differs in "+strings.Join(names, ", "))
		}
		p.checkConnectedNetworks(compared)
		p.addImage(c, spec)
		p.addHostname(c, spec)
		p.checkNames(c, project)
		p.noteContainer(c)
	}

	if len(differing) > 0 {
		p.refuse("the files of %s no longer match what runs: %s. If they use your shell's variables, set those for this command too. "+
			"Otherwise make the files in %s say what docker inspect shows, and deploy your changes after the move",
			project.Name, strings.Join(differing, "; "), project.Dir)
	}
	p.noteFlags(project)
	p.noteServices(project)
}

func (p *Plan) addImage(c docker.Container, spec swarm.ServiceSpec) {
	first := p.inv.Of(c.Project)[slices.IndexFunc(p.inv.Of(c.Project), func(o docker.Container) bool { return o.Service == c.Service })]
	if first.Details.Image != c.Details.Image {
		p.refuse("%s and %s have different images, and a service has one. %s can move after its next update", first.Name, c.Name, c.Project)
	}
	if img := ImageOf(c, spec.TaskTemplate.ContainerSpec.Image); !slices.Contains(p.Images, img) {
		p.Images = append(p.Images, img)
	}
}

// noteServices names the services that do not run in Docker, and so are not deployed, and those that the next deploy will change.
func (p *Plan) noteServices(project Project) {
	running := RunningServices(p.inv.Of(project.Name))
	idle := slices.DeleteFunc(project.Model.ServiceNames(), func(name string) bool { return running[name] > 0 })
	if len(idle) > 0 {
		p.note("%s has services that do not run, and are not started: %s. minictl deploy starts them, with the data that they have",
			project.Name, strings.Join(idle, ", "))
	}

	var changing []string
	for _, name := range slices.Sorted(maps.Keys(running)) {
		if s := project.Model.Services[name]; s.Build != nil || s.PullPolicy == types.PullPolicyAlways {
			changing = append(changing, name)
		}
	}
	if len(changing) > 0 {
		p.note("the next deploy of %s builds or pulls a new image for %s. To keep Docker's, add --no-build --pull never",
			project.Name, strings.Join(changing, ", "))
	}
}

func (p *Plan) noteContainer(c docker.Container) {
	if count := c.Details.RestartCount; c.Restarting || (c.Runs && count >= manyRestarts) {
		p.note("Docker has restarted %s %d times. If it keeps crashing, the move can fail: mend it, or first run docker stop %[1]s", c.Name, count)
	}
	if !c.Runs {
		return
	}
	if size := c.Details.SizeRw; size != nil && *size >= largeLayer {
		p.note("%s has written %s outside its mounts, which stays in Docker. If that is data, give it a volume first. To list it:\n    docker diff %[1]s",
			c.Name, units.HumanSize(float64(*size)))
	}
	for target, bindings := range c.Details.HostConfig.PortBindings {
		for _, b := range bindings {
			if b.HostPort == "" || b.HostPort == "0" {
				p.note("port %s of %s has a random number on the host, which will change: give it a fixed one in the files", target, c.Name)
			}
			published, _ := strconv.ParseUint(b.HostPort, 10, 16) // 0 for one that the host chooses
			port := swarm.PortConfig{Protocol: target.Proto(), TargetPort: uint32(target.Num()), PublishedPort: uint32(published)}
			if api.IsPrivateOnly(port, b.HostIP) {
				p.note("port %s of %s (%s) will answer only private addresses. To keep it open to all, write %q in ports",
					target, c.Name, api.DatabaseOf(port), api.PublicForm(port))
			}
		}
	}
	if isUpdater(c) {
		p.note("%s will find nothing to update, because a deploy pins each image. Remove it from the files, and run this from cron instead:\n"+
			"    minictl deploy --pull always", c.Name)
	}
	for _, source := range dockerDirectories(c, p.inv.Root) {
		p.note("%s mounts %s, where Docker's files stay as they are at the move. Mount a volume by its name or all of %s, "+
			"and read logs through docker.sock", c.Name, source, api.DockerVolumes)
	}
}

// checkStacks refuses a project whose name minictl has a stack of.
func (p *Plan) checkStacks() {
	for _, project := range p.Projects {
		earlier := p.host.Record.Of(project)
		switch {
		case len(p.host.servicesOf(project)) == 0:
		case earlier != nil && earlier.State.MinictlHasData():
			p.refuse("%s has been adopted, and Docker runs it again. To go on with minictl:\n    %s\n"+
				"To go back to Docker, with minictl's data:\n    minictl adopt --undo %[1]s", project, problem.StopInDocker(project))
		default:
			p.refuse("minictl has a stack %s already. If that was only a trial, remove it with its data:\n    minictl stack rm -v %[1]s", project)
		}
	}
}

func (h Host) servicesOf(stack string) []swarm.ServiceSpec {
	return xslices.Filter(h.Services, func(spec swarm.ServiceSpec) bool { return spec.Labels[api.LabelStack] == stack })
}

// specOf returns the spec for a service of the files.
func specOf(specs []swarm.ServiceSpec, project, service string) (swarm.ServiceSpec, bool) {
	for _, spec := range specs {
		c := spec.TaskTemplate.ContainerSpec
		isHook := spec.Labels[api.LabelPreStartOf] != ""
		if c != nil && spec.Labels[api.LabelStack] == project && c.Labels[api.LabelComposeService] == service && !isHook {
			return spec, true
		}
	}
	return swarm.ServiceSpec{}, false
}

// RunningServices returns the number of containers of each service of which one runs.
func RunningServices(containers []docker.Container) map[string]int {
	counts := map[string]int{}
	for _, c := range containers {
		if slices.ContainsFunc(containers, func(o docker.Container) bool { return o.Service == c.Service && o.Runs }) {
			counts[c.Service]++
		}
	}
	return counts
}

func (p *Plan) refuse(format string, args ...any) {
	p.Refusals = append(p.Refusals, fmt.Sprintf(format, args...))
}

func (p *Plan) note(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}
