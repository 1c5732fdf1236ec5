package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
)

// changedNoteSubjects selects the services whose notes a deploy prints, in the form that Application.NotesOn takes.
//
// A note is a hint below the plan about how the cluster treats a setting of the compose files. Notes are not repeated
// on every deploy, but only when a setting that they may concern has changed.
func changedNoteSubjects(stack *stackState, release *api.ReleaseSpec, plan api.StackPlan) (subjects []string) {
	for _, service := range release.Services {
		name := service.Spec.Name
		if action := stepOf(plan, name).Action; action == api.ActionKeep || action == api.ActionRestart {
			continue
		}

		existing := stack.service(name)
		if existing == nil || settingsFingerprint(stack.withNetworkNames(existing.Spec)) != settingsFingerprint(service.Spec) {
			subjects = append(subjects, name)
		} else {
			// Only something like the image, a variable or a secret is new. Print only the notes about the build.
			subjects = append(subjects, composefile.BuildOf(name))
		}
	}
	return subjects
}

// settingsFingerprint returns a comparable text for the parts of a spec that notes are about. It omits the defaults that
// the daemon fills in, so that a stored spec compares equal to the same spec from the compose files.
func settingsFingerprint(spec swarm.ServiceSpec) string {
	task := spec.TaskTemplate
	container := task.ContainerSpec
	parts := []string{
		sparse.JSON(container.Mounts),
		sparse.JSON(container.Healthcheck),
		sparse.JSON(task.Networks),
		sparse.JSON(spec.Mode.Replicated),
		container.Labels[api.LabelRunOptions],
	}

	if task.Placement != nil {
		parts = append(parts, task.Placement.Constraints...)
	}
	if task.RestartPolicy != nil && task.RestartPolicy.Condition == swarm.RestartPolicyConditionNone {
		parts = append(parts, "no restart")
	}
	for _, ref := range container.Secrets {
		parts = append(parts, sparse.JSON(ref.File))
	}
	for _, ref := range container.Configs {
		parts = append(parts, ref.ConfigName) // the name changes with the content, and a directory may have gained a key
	}
	for _, port := range cmp.Or(spec.EndpointSpec, &swarm.EndpointSpec{}).Ports {
		parts = append(parts, fmt.Sprint(port.PublishedPort, port.TargetPort))
	}

	slices.Sort(parts)
	return strings.Join(parts, "\n")
}
