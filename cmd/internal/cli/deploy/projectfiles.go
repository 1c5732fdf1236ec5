package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/filetree"
)

// This file is the client's part in updating the volumes that stand for relative mounts; see api/projectfiles.go. The client only
// predicts whether an edit can arrive, so that no service restarts in vain. The volume's host decides.

// addProjectFiles adds the edits that can arrive to the request, and refuses the others.
func (a *deployAttempt) addProjectFiles(ctx context.Context, inspections []*hostInspection) {
	for _, v := range a.app.Volumes {
		if v.Seed == nil {
			continue
		}

		var files api.VolumeFiles // a new volume is filled with the present files
		if a.volumeExists[v.Name] {
			mayRemove := a.consent.SwitchStorage || slices.ContainsFunc(api.MountsOf(a.app.Specs(), v.Name), a.consent.Allows)
			limits := composefile.EditLimits{LeftOut: a.untouchedUsersOf(v.Name), MayRemove: mayRemove}
			files = a.app.PlanEdits(ctx, v, instancesOf(v.Name, inspections), limits)
		}
		for _, service := range a.request.Spec.Services {
			api.SetVolumeFiles(service.Spec.TaskTemplate.ContainerSpec, v.Name, files)
		}
	}
}

func instancesOf(name string, inspections []*hostInspection) (instances []composefile.VolumeInstance) {
	for _, inspection := range inspections {
		for _, v := range inspection.volumes {
			if v.Name == name && inspection.err == nil {
				instances = append(instances, composefile.VolumeInstance{Volume: v, Host: inspection.host, Files: inspection.projectFiles[name]})
			}
		}
	}
	return instances
}

// untouchedUsersOf returns the services that mount a volume, and that the deploy neither updates nor removes.
func (a *deployAttempt) untouchedUsersOf(volume string) (names []string) {
	for _, service := range a.stack.ownServices() {
		name := service.Spec.Name
		_, mounts := api.VolumeFilesOf(service.Spec.TaskTemplate.ContainerSpec)[volume]
		keepsSpec := a.request.Spec.Service(name) == nil || a.limits.NoRecreate
		if mounts && keepsSpec && !slices.Contains(a.request.Remove, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// writtenVolumes returns those of the volumes that no host would update, and a warning for each.
func (d *deployer) writtenVolumes(ctx context.Context, stack *stackState, volumes []string) (written, warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	for _, volume := range volumes {
		if reason := d.whyNoHostUpdates(ctx, stack, volume); reason != "" {
			written = append(written, volume)
			warnings = append(warnings, fmt.Sprintf("volume %s keeps its files, %s", volume, reason))
		}
	}
	return written, warnings
}

// whyNoHostUpdates returns "" if some host may update the volume. That includes a host that does not answer.
func (d *deployer) whyNoHostUpdates(ctx context.Context, stack *stackState, volume string) (reason string) {
	for _, binding := range stack.bindings {
		if binding.Volume != volume || binding.Status != api.Bound {
			continue
		}
		state, err := d.loadProjectFiles(ctx, stack, binding)
		if err != nil || !state.Written {
			return ""
		}
		reason = stack.whyFilesStay(binding.Volume, state)
	}
	return reason
}

func (d *deployer) loadProjectFiles(ctx context.Context, stack *stackState, binding api.Binding) (api.ProjectFiles, error) {
	hostClient, err := d.clientOn(stack, binding.Node)
	if err != nil {
		return api.ProjectFiles{}, err
	}
	return clusterapi.New(hostClient).VolumeProjectFiles(ctx, binding.Volume)
}

// verifyProjectFiles finds the volumes that a rollout, or its rollback, has left with other files than its services ask for. volumes
// are those that the rollout was to update. It returns warnings for those that may yet get the files, and an error for the others.
func (d *deployer) verifyProjectFiles(ctx context.Context, stackName string, volumes []string) (warnings []string, _ error) {
	if len(volumes) == 0 || d.limits.NoStart || ctx.Err() != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	stack, err := d.loadStack(ctx, stackName)
	if err != nil {
		return nil, fmt.Errorf("cannot tell whether the edited files have arrived: %w", err)
	}

	var failures []string
	wanted := api.VolumeFilesOfAll(stack.ownServices())
	for _, binding := range stack.bindings {
		files, isMounted := wanted[binding.Volume]
		if !isMounted || binding.Status != api.Bound || !slices.Contains(volumes, binding.Volume) {
			continue
		}

		reason, err := d.whyOtherFiles(ctx, stack, binding, files.Config)
		text := fmt.Sprintf("volume %s on %s has the files of another release, %s", binding.Volume, binding.Node, reason)
		switch {
		case err != nil:
			failures = append(failures, fmt.Sprintf("cannot tell which files volume %s on %s has: %s", binding.Volume, binding.Node, apierror.Sentence(err)))
		case reason == untilAReplicaStarts:
			warnings = append(warnings, text)
		case reason != "":
			failures = append(failures, text)
		}
	}

	warnings = slices.Compact(slices.Sorted(slices.Values(warnings)))
	if len(failures) > 0 {
		return warnings, errors.New(strings.Join(slices.Compact(slices.Sorted(slices.Values(failures))), "\n"))
	}
	return warnings, nil
}

const untilAReplicaStarts = "until a replica that mounts it starts"

// whyOtherFiles returns "" if a host has put a config's files into its volume.
func (d *deployer) whyOtherFiles(ctx context.Context, stack *stackState, binding api.Binding, configName string) (string, error) {
	state, err := d.loadProjectFiles(ctx, stack, binding)
	if err != nil {
		return "", err
	}

	wanted := state.Original
	if config := stack.config(configName); config != nil {
		tree, err := filetree.FromArchive(config.Spec.Data)
		if err != nil || len(tree) == 0 {
			return "", err
		}
		wanted = tree.Digest()
	}

	switch {
	case state.Current == wanted, state.Written && state.Deployed == wanted:
		return "", nil
	case state.Written:
		return stack.whyFilesStay(binding.Volume, state), nil
	case configName == "":
		return "and has not got its first files back: check them out, and deploy", nil
	}
	return untilAReplicaStarts, nil
}

// whyFilesStay explains a volume's state that is Written.
func (s *stackState) whyFilesStay(volume string, state api.ProjectFiles) string {
	if state.RestoreID != "" {
		var specs []swarm.ServiceSpec
		for _, service := range s.ownServices() {
			specs = append(specs, service.Spec)
		}
		return "because it was restored. To replace them with the project's:\n  minictl deploy " + api.FlagForVolume(specs, volume)
	}
	return "because a container has written to it: copy the files with minictl compose cp"
}
