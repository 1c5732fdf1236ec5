package agent

import (
	"context"
	"maps"
	"path"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// A task reports its anonymous volumes, and the leader tells its successor on the same host to mount them again. A task's
// renewed container mounts those that the task has reported.

// mountInherited has a container use its predecessor's volumes wherever it would get new anonymous ones.
func (a *Agent) mountInherited(ctx context.Context, h *container.HostConfig, t *object.Task) error {
	inherited := t.Inherits.Volumes
	if t.Status.Anonymous != nil {
		inherited = t.Status.Anonymous
	}
	if len(inherited) == 0 {
		return nil
	}
	img, err := a.cfg.Images.ImageInspect(ctx, t.Spec.ContainerSpec.Image)
	if err != nil {
		return err
	}
	var declared []string
	if img.Config != nil {
		declared = slices.Collect(maps.Keys(img.Config.Volumes))
	}

	for _, target := range volumebinding.AnonymousTargetsOf(t, declared) {
		name := inherited[target]
		if name == "" {
			continue
		}
		i := slices.IndexFunc(h.Mounts, func(m mount.Mount) bool { return path.Clean(m.Target) == target })
		if i < 0 {
			i = len(h.Mounts)
			h.Mounts = append(h.Mounts, mount.Mount{Type: mount.TypeVolume, Target: target, VolumeOptions: &mount.VolumeOptions{}})
		}

		// With this label the volume stays anonymous, although the mount has its name.
		options := *h.Mounts[i].VolumeOptions
		options.Labels = map[string]string{volume.AnonymousLabel: ""}
		maps.Copy(options.Labels, h.Mounts[i].VolumeOptions.Labels)
		h.Mounts[i].Source, h.Mounts[i].VolumeOptions = name, &options
	}
	return nil
}

// updateAnonymous brings r.reported.Anonymous up to date. next is the status that the runner is about to report. A task that is only
// now becoming ready gets the field with that report, which saves a write.
func (r *runner) updateAnonymous(t *object.Task, o observed, next object.Status) {
	isReported := r.reported.State == swarm.TaskStateRunning
	isReady := isReported || next.State == swarm.TaskStateRunning
	if !isReady || r.reported.Anonymous != nil || t.Rules().NamesVolumes || t.Iteration != nil {
		return
	}

	names := map[string]string{}
	for _, m := range o.mounts {
		if m.Type == mount.TypeVolume {
			names[path.Clean(m.Destination)] = m.Name
		}
	}
	targets := volumebinding.AnonymousTargetsOf(t, slices.Collect(maps.Keys(names)))
	maps.DeleteFunc(names, func(target, _ string) bool { return !slices.Contains(targets, target) })
	if len(names) == 0 {
		return
	}

	r.reported.Anonymous = names
	if isReported {
		r.a.reporter.put(r.id, r.reported)
	}
}
