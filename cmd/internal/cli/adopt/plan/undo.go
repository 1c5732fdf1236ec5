package plan

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

// Undo is the way back of one move.
type Undo struct {
	Move            adoption.Move
	Refusals, Notes []string

	inv  *docker.Inventory
	host Host
	// hasRun is set if Docker has started one of the containers since the move.
	hasRun bool
}

// Moment is when an undo is planned.
type Moment struct {
	Time time.Time
	Boot string // the kernel's boot ID
}

// NewUndo plans the way back for a project. It takes along the projects of other moves that share a network with it.
func NewUndo(project string, inv *docker.Inventory, host Host, now Moment) (*Undo, error) {
	recorded := host.Record.Of(project)
	if recorded == nil {
		return nil, fmt.Errorf("%s was not adopted on this host: run this on the server that it came from, with a name from minictl stack ls", project)
	}

	u := &Undo{Move: withNeighbours(*recorded, host.Record), inv: inv, host: host}
	if !u.Move.State.MinictlHasData() {
		return u, nil // only Docker's containers have to be started
	}

	if err := inv.CheckReadable(u.Move.Projects...); err != nil {
		return nil, err
	}

	moved := u.Move.Volumes
	u.matchContainers()
	u.matchVolumes(now)
	u.checkVolumesReturn(moved)
	if len(u.Refusals) == 0 { // a cure for those changes what the notes would say
		u.noteServices()
	}
	for _, stack := range u.Move.Projects {
		for _, name := range host.Unreachable[stack] {
			u.refuse("%s is down, and may still run a replica of %s that writes to shared storage. Bring it back, or switch it off and run:\n"+
				"    minictl node rm %[1]s", name, stack)
		}
	}
	if u.Move.State == adoption.Adopted {
		var containers []docker.Container
		for _, c := range inv.Of(u.Move.Projects...) {
			c.Runs = slices.ContainsFunc(u.Move.Containers, func(o adoption.Container) bool { return o.ID == c.ID && o.Runs })
			containers = append(containers, c)
		}
		u.Move.Checks = checksOf(containers)
	}
	return u, nil
}

// withNeighbours joins a finished move with the others that share a network with it.
func withNeighbours(move adoption.Move, record adoption.Record) adoption.Move {
	for _, other := range record.Moves {
		sharesNetwork := slices.ContainsFunc(other.Networks, func(name string) bool { return slices.Contains(move.Networks, name) })
		isJoined := slices.Contains(move.Projects, other.Projects[0])
		if move.State != adoption.Adopted || other.State != adoption.Adopted || !sharesNetwork || isJoined {
			continue
		}

		move.Projects = sortedUnique(slices.Concat(move.Projects, other.Projects))
		move.Networks = sortedUnique(slices.Concat(move.Networks, other.Networks))
		move.Containers = slices.Concat(move.Containers, other.Containers)
		move.Volumes = slices.Concat(move.Volumes, other.Volumes)
		if move.Boot != other.Boot {
			move.Boot = ""
		}
		return withNeighbours(move, record)
	}
	return move
}

// matchContainers replaces the recorded containers by those that Docker has now, which compose may have created again.
func (u *Undo) matchContainers() {
	recorded := u.Move.Containers
	present := u.inv.Of(u.Move.Projects...)
	isSameReplica := func(a, b adoption.Container) bool {
		return a.Project == b.Project && a.Service == b.Service && a.Slot == b.Slot
	}

	var matched []adoption.Container
	for _, c := range present {
		u.hasRun = u.hasRun || (c.HasStarted() && !u.Move.HasStopped(c.ID, c.StartedAt))
		now := c.Container
		if i := slices.IndexFunc(recorded, func(o adoption.Container) bool { return isSameReplica(o, now) }); i >= 0 {
			now.Runs = now.Runs || recorded[i].Runs
			now.Restarting = now.Restarting || recorded[i].Restarting
			now.Compose = recorded[i].Compose
			if recorded[i].ID == now.ID || now.Restart == string(container.RestartPolicyDisabled) { // as after problem.StopInDocker
				now.Restart = recorded[i].Restart
				now.MaxRetries = recorded[i].MaxRetries
			}
		}
		if spec, isDeployed := specOf(u.host.Services, c.Project, c.Service); isDeployed && !api.IsJob(spec) && !c.HasStarted() {
			now.Runs = true // the user has created it for a service that was added since
		}
		matched = append(matched, now)
		u.checkNetworks(c)
		u.checkBinds(c)
	}

	for _, c := range recorded {
		if c.Runs && !slices.ContainsFunc(matched, func(o adoption.Container) bool { return isSameReplica(c, o) }) {
			u.refuse("Docker no longer has the container %s. If it lacks the image too, first bring that back with "+
				"minictl save IMAGE | docker load. To create the container again:\n    %s create", c.Name, c.Compose)
		}
	}
	u.Move.Containers = matched
}

// checkNetworks refuses a container that cannot start, as after docker network prune.
func (u *Undo) checkNetworks(c docker.Container) {
	for _, name := range c.Networks() {
		id := c.Details.NetworkSettings.Networks[name].NetworkID
		if present, exists := u.inv.Networks[name]; !exists || (id != "" && id != present.ID) {
			u.refuse("Docker no longer has the network %s of %s. If it is external, create it with docker network create. Then run:\n"+
				"    %s create --force-recreate", name, c.Name, ComposeCommand(c))
		}
	}
}

// checkBinds refuses a container that would write to a directory which its service has left for other storage or another host.
func (u *Undo) checkBinds(c docker.Container) {
	spec, isDeployed := specOf(u.host.Services, c.Project, c.Service)
	if !isDeployed || c.Slot > 1 {
		return
	}
	isAway := false
	if placement := spec.TaskTemplate.Placement; placement != nil {
		host := composefile.HostOf(placement.Constraints)
		isAway = host != "" && host != u.host.Name
	}

	for _, present := range c.Details.Mounts {
		if present.Type != mount.TypeBind || !present.RW || api.IsDockerSocket(present.Source) {
			continue
		}
		hasLeft := slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
			bindsDirectory := m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil // as with x-copies
			hasSameSource := m.Source == path.Clean(present.Source) || bindsDirectory
			return m.Target == path.Clean(present.Destination) && !m.ReadOnly && (isAway || !hasSameSource)
		})
		if hasLeft {
			u.refuse("%s no longer has its data at %s in %s on this host, where Docker would look. Stop it, copy the files there with "+
				"minictl compose cp, remove the service, and repeat this command", spec.Name, present.Destination, present.Source)
		}
	}
}

// matchVolumes pairs each volume that Docker's containers mount with the one that has its data in minictl.
func (u *Undo) matchVolumes(now Moment) {
	recorded := u.Move.Volumes
	u.Move.Volumes = nil
	for _, c := range u.inv.Of(u.Move.Projects...) {
		for _, present := range c.Volumes() {
			source := u.inv.Volumes[present.Name]
			v := pairOf(c, present, source, "")
			was := recordOf(recorded, v)
			v.Name = was.Name
			if spec, isDeployed := specOf(u.host.Services, c.Project, c.Service); isDeployed {
				wanted, name := volumeAt(spec, v.Target, c.Slot, u.host.NodeID)
				isOfEarlierFiles := was.Name == "" && isOtherVolume(wanted, present)
				if name != "" && !isOfEarlierFiles {
					v.Name = name
				}
			}

			isPaired := slices.ContainsFunc(u.Move.Volumes, func(o adoption.Volume) bool { return o.DockerName == v.DockerName })
			if v.Name != "" && isPlain(source) && !isPaired {
				u.addVolume(v, was, now)
			}
		}
	}
}

// checkVolumesReturn refuses to leave a volume behind that came from Docker, as when compose has made its container from other files.
func (u *Undo) checkVolumesReturn(moved []adoption.Volume) {
	for _, v := range moved {
		spec, isDeployed := specOf(u.host.Services, v.Project, v.Service)
		if !isDeployed || u.Move.HasVolume(v.Name) || !u.host.Volumes[v.Name].HasFiles {
			continue
		}
		i := slices.IndexFunc(u.Move.Containers, func(c adoption.Container) bool {
			return c.Project == v.Project && c.Service == v.Service && c.Slot == v.Slot
		})
		if _, name := volumeAt(spec, v.Target, v.Slot, u.host.NodeID); name == v.Name && i >= 0 {
			c := u.Move.Containers[i]
			u.refuse("Docker's container %s no longer has a volume at %s, and would start without the data of %s. "+
				"To create it from its files of the move:\n    %s create", c.Name, v.Target, v.Name, c.Compose)
		}
	}
}

// recordOf returns the recorded pair for one of Docker's volumes, or the zero value.
func recordOf(recorded []adoption.Volume, v adoption.Volume) adoption.Volume {
	for _, was := range recorded {
		isSameMount := was.Project == v.Project && was.Service == v.Service && was.Slot == v.Slot && was.Target == v.Target
		if isSameMount || was.DockerName == v.DockerName {
			return was
		}
	}
	return adoption.Volume{}
}

func (u *Undo) addVolume(v, was adoption.Volume, now Moment) {
	existing := u.host.Volumes[v.Name]
	switch users := u.host.usersOf(v.Name, u.Move.Projects); {
	case existing.Elsewhere != "":
		u.refuse("volume %s is on %s now. Bring it back first:\n    minictl volume move %[1]s self", v.Name, existing.Elsewhere)
	case len(users) > 0:
		u.refuse("%s would go on using volume %s in minictl: remove that first", strings.Join(users, ", "), v.Name)
	case existing.HasOptions:
		u.refuse("volume %s has driver_opts now, which Docker's lacks. Remove Docker's containers and that volume, and create them again "+
			"with docker compose create", v.Name)
	case existing.Dir == "":
		u.note("minictl no longer has volume %s, so Docker keeps its own", v.Name)
		return
	}

	v.Dir = existing.Dir
	v.Created = existing.Created
	isSamePair := v.Name == was.Name && v.DockerName == was.DockerName && v.DockerCreated == was.DockerCreated
	// A power cut can lose a file's new times and keep its new contents. Then only newer data in Docker is a reason to rely on the times.
	if isSamePair && (u.Move.Boot == now.Boot || u.hasRun) {
		v.Fingerprint = was.Fingerprint
	}
	if v.DockerName == was.DockerName {
		v.KeepAs = was.KeepAs
		v.DockerFingerprint = was.DockerFingerprint
	}
	// An empty or new volume may be the result of an accident, after which Docker's files are the last.
	isReplaced := was.Name != v.Name || was.Created != v.Created
	if u.hasRun || isReplaced || (!existing.HasFiles && v.KeepAs == "") {
		v.KeepAs = v.PathToKeep(now.Time)
	}
	if u.hasRun {
		u.note("Docker has run on its own volume %s since the move. If minictl's has changed too, minictl's data counts, and Docker's is kept in %s",
			v.DockerName, v.KeepAs)
	}
	u.Move.Volumes = append(u.Move.Volumes, v)
}

// noteServices names what minictl runs and Docker will not.
func (u *Undo) noteServices() {
	for _, spec := range u.host.Services {
		stack := spec.Labels[api.LabelStack]
		if spec.TaskTemplate.ContainerSpec == nil || spec.Labels[api.LabelPreStartOf] != "" {
			continue
		}
		if !slices.Contains(u.Move.Projects, stack) {
			u.noteNeighbour(spec)
			continue
		}

		service := spec.TaskTemplate.ContainerSpec.Labels[api.LabelComposeService]
		if !slices.ContainsFunc(u.Move.Containers, func(c adoption.Container) bool { return c.Project == stack && c.Service == service }) {
			u.note("Docker has no container for %s, so that service ends, and its volumes stay in minictl. To have it go along, "+
				"first run docker compose create in the project's folder", spec.Name)
			continue
		}
		for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
			name := strings.Replace(m.Source, api.AnonymousVolumeSuffix, ".1", 1)
			hasOptions := m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil
			if m.Type == mount.TypeVolume && !hasOptions && u.host.Volumes[name].HasFiles && !u.Move.HasVolume(name) {
				u.note("Docker's container for %s has no volume at %s, so %s stays in minictl. To have it go along, "+
					"first run docker compose create in the project's folder", spec.Name, m.Target, name)
			}
		}
	}
}

func (u *Undo) noteNeighbour(spec swarm.ServiceSpec) {
	for _, attachment := range spec.TaskTemplate.Networks {
		if slices.Contains(u.Move.Networks, attachment.Target) {
			u.note("%s stays in minictl, and no longer reaches the projects on network %s: use their published ports", spec.Name, attachment.Target)
		}
	}
}

// NoteImages names the services that run another image than Docker's container has. layersOf returns the layers of an image of minictl.
func (u *Undo) NoteImages(layersOf func(ref string) []string) {
	for _, c := range u.inv.Of(u.Move.Projects...) {
		spec, isDeployed := specOf(u.host.Services, c.Project, c.Service)
		img := u.inv.Images[c.Details.Image]
		if !isDeployed || img == nil || c.Slot > 1 {
			continue
		}

		ref := spec.TaskTemplate.ContainerSpec.Image
		if layers := layersOf(ref); layers != nil && !slices.Equal(layers, img.RootFS.Layers) {
			u.note("%s runs another image than Docker's container has, which may not understand the present data. "+
				"To give Docker the same, first run:\n    minictl save %s | docker load\n    %s create",
				spec.Name, ImageOf(c, ref).Tag, ComposeCommand(c))
		}
	}
}

func (u *Undo) refuse(format string, args ...any) {
	u.Refusals = append(u.Refusals, fmt.Sprintf(format, args...))
}

func (u *Undo) note(format string, args ...any) {
	u.Notes = append(u.Notes, fmt.Sprintf(format, args...))
}
