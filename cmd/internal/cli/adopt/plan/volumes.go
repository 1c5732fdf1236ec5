package plan

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

// addVolumes plans the volumes of a container. It returns the mounts that the service would not have.
func (p *Plan) addVolumes(c docker.Container, spec swarm.ServiceSpec) (lacking []string) {
	run, _ := api.RunOptionsOf(spec.TaskTemplate) // the translation has written them
	for _, present := range c.Volumes() {
		source := p.inv.Volumes[present.Name]
		wanted, name := volumeAt(spec, present.Destination, c.Slot, p.host.NodeID)
		switch {
		case name == "" && (api.IsJob(spec) || len(run.HostConfig.VolumesFrom) > 0): // it needs none, or has its lender's
			continue
		case name == "" || isOtherVolume(wanted, present): // a stopped container may be of earlier files
			lacking = append(lacking, "mount "+path.Clean(present.Destination))
			continue
		case source.Driver != "local":
			p.refuse("volume %s belongs to the plugin %s, which minictl lacks: mount its storage on the host, and bind that directory",
				source.Name, source.Driver)
			continue
		case slices.ContainsFunc(p.Volumes, func(v client.VolumeCreateOptions) bool { return v.Name == name }):
			continue
		}

		create := client.VolumeCreateOptions{Name: name, DriverOpts: source.Options}
		if options := wanted.VolumeOptions; options != nil {
			create.Labels = options.Labels
		}
		switch {
		case isPlain(source):
			p.Move.Volumes = append(p.Move.Volumes, pairOf(c, present, source, name))
			p.Volumes = append(p.Volumes, create)
		case len(create.Labels) == 0: // an external volume, whose options are not in the files
			p.Volumes = append(p.Volumes, create)
		}
	}
	return lacking
}

// isOtherVolume reports whether a service mounts a named volume where a container has a different one.
func isOtherVolume(wanted mount.Mount, present container.MountPoint) bool {
	return !strings.HasSuffix(wanted.Source, api.AnonymousVolumeSuffix) && wanted.Source != present.Name
}

// isPlain reports whether a volume's files are in the engine's own directory. The others are used where they are.
func isPlain(v volume.Volume) bool { return v.Driver == "local" && v.Options["device"] == "" }

// volumeAt returns a service's mount of a volume at a path, and the name of that volume for one replica. The name is empty if there is none.
func volumeAt(spec swarm.ServiceSpec, target string, slot int, nodeID string) (_ mount.Mount, name string) {
	replica := strconv.Itoa(slot)
	if spec.Mode.Global != nil || spec.Mode.GlobalJob != nil {
		replica = nodeID
	}
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		if m.Type == mount.TypeVolume && m.Target == path.Clean(target) {
			return m, strings.Replace(m.Source, api.AnonymousVolumeSuffix, "."+replica, 1)
		}
	}
	return mount.Mount{}, ""
}

func pairOf(c docker.Container, present container.MountPoint, source volume.Volume, name string) adoption.Volume {
	return adoption.Volume{
		Name:          name,
		DockerName:    source.Name,
		DockerDir:     source.Mountpoint,
		DockerCreated: source.CreatedAt,
		Project:       c.Project,
		Service:       c.Service,
		Slot:          c.Slot,
		Target:        present.Destination,
	}
}

// checkHostVolumes refuses to overwrite a volume of minictl, unless Docker's has developed from it.
func (p *Plan) checkHostVolumes() {
	for _, v := range p.Move.Volumes {
		if len(p.host.servicesOf(v.Project)) > 0 {
			continue // checkStacks has said it all
		}

		existing := p.host.Volumes[v.Name]
		switch users := p.host.usersOf(v.Name, p.Projects); {
		case len(users) > 0:
			p.refuse("minictl has a volume %s already, which %s uses: remove that, or give the volume another name", v.Name, strings.Join(users, ", "))
		case existing.Elsewhere != "":
			p.refuse("minictl has a volume %s already, on %s. If Docker's data is the one that counts, remove it:\n"+
				"    minictl --node %[2]s volume rm %[1]s", v.Name, existing.Elsewhere)
		case existing.HasOptions || (existing.HasFiles && (existing.HasChanged || !p.host.Record.HasOutdated(v.Name))):
			p.refuse("minictl has a volume %s already, whose files Docker's may lack. If Docker's data is the one that counts, remove it:\n"+
				"    minictl volume rm %[1]s", v.Name)
		}
	}
}

// checkCopiesRemain refuses to go on with an interrupted deploy if a volume has lost what was copied into it.
func (p *Plan) checkCopiesRemain() {
	for _, v := range p.Move.Volumes {
		if existing := p.host.Volumes[v.Name]; existing.Dir == "" || existing.Created != v.Created {
			p.refuse("the copy in volume %s has been removed since the interruption. Go back, and then move again:\n    minictl adopt --undo %s",
				v.Name, v.Project)
		}
	}
}

// usersOf returns the containers and the services that mount a volume, except for the services of some stacks.
func (h Host) usersOf(name string, stacks []string) []string {
	users := slices.Clone(h.Volumes[name].Containers)
	for _, spec := range h.Services {
		if spec.TaskTemplate.ContainerSpec == nil || slices.Contains(stacks, spec.Labels[api.LabelStack]) {
			continue
		}
		if _, isMounted := api.MountOf(spec, name); isMounted {
			users = append(users, spec.Name)
		}
	}
	return users
}
