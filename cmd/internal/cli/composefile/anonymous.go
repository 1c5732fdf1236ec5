package composefile

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
)

// VolumeNamer assigns stable names to anonymous volumes, including the volumes that images declare with VOLUME. The data
// then survives the replacement of a container, as it does with docker compose.
//
// A name has the form BASE.SLOT or BASE.GENERATION.SLOT. BASE is derived from the service and the mount path, and SLOT
// identifies the replica. --renew-anon-volumes starts a new GENERATION, and so gives the replicas empty volumes.
type VolumeNamer struct {
	HasOneHost     bool
	Running        map[string]swarm.ServiceSpec // the stack's deployed services, by name
	VolumeBindings []VolumeBinding              // each ties a replica of the stack to one host's volume
	Lenders        []string                     // the services whose volumes another service mounts through volumes_from
	// NewGeneration, unless 0, requests new volumes with at least this generation. Callers pass the current time, so
	// that a new name cannot match an old volume that the cluster has forgotten.
	NewGeneration uint64
	Consent       api.StorageConsent

	// The results of AssignNames.
	UnknownImage []string            // the services whose image was not available, for api.StackData.Unsure
	Unnamed      map[string][]string // by service, the paths whose volumes got no name, for api.StackData.Unkept
	Notes        map[string][]string // by service, hints for the user

	assigned map[string]swarm.ServiceSpec // the specs that AssignNames has processed, by name
}

// AssignNames names the anonymous volumes in spec, and adds a volume for each of imagePaths, the image's VOLUME paths,
// at which nothing is mounted yet.
//
// Call it for a service's lenders first: the services whose volumes the service mounts through volumes_from.
func (n *VolumeNamer) AssignNames(spec *swarm.ServiceSpec, imagePaths []string, isImageKnown bool) {
	running := n.Running[spec.Name]
	if !isImageKnown {
		// Without the image, assume that the service keeps the anonymous volumes that it has now.
		n.UnknownImage = append(n.UnknownImage, spec.Name)
		for _, m := range value(running.TaskTemplate.ContainerSpec).Mounts {
			if strings.HasSuffix(m.Source, api.AnonymousVolumeSuffix) {
				imagePaths = append(imagePaths, m.Target)
			}
		}
	}
	n.addImageVolumes(spec, imagePaths)

	container := spec.TaskTemplate.ContainerSpec
	for i, m := range container.Mounts {
		if base, isAnonymous := strings.CutSuffix(m.Source, api.AnonymousVolumeSuffix); isAnonymous {
			container.Mounts[i].Source = n.withGeneration(base, running) + api.AnonymousVolumeSuffix
		}
	}

	if n.assigned == nil {
		n.assigned = map[string]swarm.ServiceSpec{}
	}
	n.assigned[spec.Name] = *spec
}

// addImageVolumes mounts a named volume at each of the image's VOLUME paths that needs one.
func (n *VolumeNamer) addImageVolumes(spec *swarm.ServiceSpec, imagePaths []string) {
	running := n.Running[spec.Name]
	wasTiedToHost := isTiedToHost(*spec)

	for _, target := range imagePaths {
		target = path.Join("/", target)
		if n.hasMountAt(*spec, target, n.assigned) {
			continue
		}

		maySwitch := n.Consent.Allows(api.MountAt(*spec, target))

		// A running service with volumes_from may have data in an unnamed volume. Adding a name would replace the replica, and that
		// data would be lost.
		runsWithUnnamedVolume := len(api.VolumesFromServices(running)) > 0 && !n.hasMountAt(running, target, nil)
		if runsWithUnnamedVolume && !maySwitch && n.NewGeneration == 0 {
			if n.Unnamed == nil {
				n.Unnamed = map[string][]string{}
			}
			n.Unnamed[spec.Name] = append(n.Unnamed[spec.Name], target)
			continue
		}

		// A job mostly borrows a server's image for its tools. A named volume would tie the job to one host.
		if api.IsJob(*spec) && !slices.Contains(n.Lenders, spec.Name) {
			// A volume that the service has already may hold data.
			if !n.hasImageVolume(spec.Name, target) || maySwitch {
				n.note(*spec, "does not keep %s, a VOLUME of its image, because it is a job: to keep files there, mount a named volume", target)
				continue
			}
			n.note(*spec, "keeps %s, a VOLUME of its image, so it waits for its host if that fails: "+
				"if nothing there must last, deploy once with %s", target, api.MountAt(*spec, target).Flag())
		}

		n.noteDrawbacks(*spec, target, wasTiedToHost) // before the new mount is an obstacle itself
		n.mountImageVolume(spec, target)
	}
}

// hasImageVolume reports whether a service has a volume at target, or had one when its stack was removed.
func (n *VolumeNamer) hasImageVolume(service, target string) bool {
	if running, exists := n.Running[service]; exists {
		return n.hasMountAt(running, target, nil)
	}
	return slices.ContainsFunc(n.VolumeBindings, func(bound VolumeBinding) bool {
		return strings.HasPrefix(bound.Volume, nameAfter(service, target)+".")
	})
}

// isTiedToHost reports whether a volume, a constraint or volumes_from keeps a service's replicas on their hosts.
func isTiedToHost(spec swarm.ServiceSpec) bool {
	hasVolume := slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, func(m mount.Mount) bool {
		return m.Type == mount.TypeVolume
	})
	hasHostConstraint := HostOf(value(spec.TaskTemplate.Placement).Constraints) != ""
	return hasVolume || hasHostConstraint || len(api.VolumesFromServices(spec)) > 0
}

// hasMountAt reports whether a service has a mount at target, or may inherit one through volumes_from. The specs of
// lenders are taken from updated, or else from n.Running.
func (n *VolumeNamer) hasMountAt(spec swarm.ServiceSpec, target string, updated map[string]swarm.ServiceSpec) bool {
	runOptions, _ := api.RunOptionsOf(spec.TaskTemplate) // this package wrote the options, so they are valid
	if mounted(spec.TaskTemplate.ContainerSpec, runOptions.HostConfig.Tmpfs, target) {
		return true
	}

	specs := map[string]swarm.ServiceSpec{}
	maps.Copy(specs, n.Running)
	maps.Copy(specs, updated)
	specs[spec.Name] = spec

	// Visit the service, its lenders, their lenders and so on, each once.
	queue := []string{spec.Name}
	for i := 0; i < len(queue); i++ {
		current := specs[queue[i]]
		hasMount := slices.ContainsFunc(value(current.TaskTemplate.ContainerSpec).Mounts, func(m mount.Mount) bool {
			return m.Type != mount.TypeTmpfs && m.Target == escape(target)
		})

		// volumes_from can also name a container outside the stack, whose mounts are unknown.
		lenders := api.VolumesFromServices(current)
		runOptions, _ = api.RunOptionsOf(current.TaskTemplate)
		hasUnknownMounts := len(runOptions.HostConfig.VolumesFrom) > len(lenders)
		if hasMount || hasUnknownMounts {
			return true
		}
		queue = appendNew(queue, lenders...)
	}
	return false
}

// mountImageVolume mounts a volume for each replica at target. By default, an old replica then stops before its successor starts.
func (n *VolumeNamer) mountImageVolume(spec *swarm.ServiceSpec, target string) {
	container := spec.TaskTemplate.ContainerSpec
	container.Mounts = append(container.Mounts, mount.Mount{
		Type:          mount.TypeVolume,
		Source:        anonymousVolumeName(spec.Name, target),
		Target:        escape(target),
		VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: spec.Labels[api.LabelStack]}},
	})
}

// noteDrawbacks tells the user if a volume at target takes failover or start-first updates away from a service.
func (n *VolumeNamer) noteDrawbacks(spec swarm.ServiceSpec, target string, wasTiedToHost bool) {
	var drawbacks []string
	losesFailover := !n.HasOneHost && !wasTiedToHost && spec.Mode.Replicated != nil && spec.Labels["io.minictl.volumes"] != "anywhere"
	if losesFailover {
		drawbacks = append(drawbacks, "waits for its host if that fails")
	}
	if spec.UpdateConfig != nil && spec.UpdateConfig.Order == "" && updateorder.Obstacle(spec) == "" {
		drawbacks = append(drawbacks, "stops before its update starts")
	}
	if len(drawbacks) == 0 {
		return
	}

	n.note(spec, "keeps %s, a VOLUME of its image, so each replica %s: if nothing there must last, add tmpfs: [%[1]s]",
		target, strings.Join(drawbacks, ", and "))
}

// note adds a hint that begins with a service's name.
func (n *VolumeNamer) note(spec swarm.ServiceSpec, format string, args ...any) {
	name := cmp.Or(spec.TaskTemplate.ContainerSpec.Labels[api.LabelComposeService], spec.Name)
	note := name + " " + fmt.Sprintf(format, args...)
	if n.Notes == nil {
		n.Notes = map[string][]string{}
	}
	n.Notes[spec.Name] = append(n.Notes[spec.Name], note)
}

// withGeneration appends the generation to a volume's base name. That is a new generation if one is requested, or else
// the generation that the running service mounts, or else the latest generation among the bound volumes.
func (n *VolumeNamer) withGeneration(base string, running swarm.ServiceSpec) string {
	var generation uint64
	for _, bound := range n.VolumeBindings {
		generation = max(generation, generationOf(base, bound.Volume))
	}

	for _, m := range value(running.TaskTemplate.ContainerSpec).Mounts {
		if n.NewGeneration == 0 && strings.HasPrefix(m.Source, base+".") {
			return strings.TrimSuffix(m.Source, api.AnonymousVolumeSuffix)
		}
		generation = max(generation, generationOf(base, m.Source))
	}

	if n.NewGeneration != 0 {
		// The generation must grow even if the clock is wrong now, or was wrong last time.
		generation = max(generation+1, n.NewGeneration)
	}
	if generation == 0 {
		return base
	}
	return base + "." + strconv.FormatUint(generation, 36)
}

// generationOf returns the generation in a volume name of the form base.GENERATION.SLOT, or 0 for any other name.
func generationOf(base, volume string) uint64 {
	rest, hasBase := strings.CutPrefix(volume, base+".")
	text, _, hasGeneration := strings.Cut(rest, ".")
	if !hasBase || !hasGeneration {
		return 0
	}
	generation, err := strconv.ParseUint(text, 36, 63)
	if err != nil {
		return 0
	}
	return generation
}
