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

// changedNoteSubjects returns the services whose notes may have changed with a release: not those that get only new replicas, code, variables or secrets.
func changedNoteSubjects(s *stackState, r *api.ReleaseSpec, p api.StackPlan) (names []string) {
	for _, v := range r.Services {
		name, there := v.Spec.Name, s.service(v.Spec.Name)
		switch action := stepOf(p, name).Action; {
		case action == api.ActionKeep, action == api.ActionRestart:
		case there == nil || settingsFingerprint(s.withNetworkNames(there.Spec)) != settingsFingerprint(v.Spec):
			names = append(names, name)
		default:
			names = append(names, composefile.BuildOf(name))
		}
	}
	return names
}

// settingsFingerprint returns a text for the parts of a spec that notes are about. It leaves out the defaults that the daemon fills in.
func settingsFingerprint(spec swarm.ServiceSpec) string {
	t, c := spec.TaskTemplate, spec.TaskTemplate.ContainerSpec
	parts := []string{
		sparse.JSON(c.Mounts), sparse.JSON(c.Healthcheck), sparse.JSON(t.Networks), sparse.JSON(spec.Mode.Replicated),
		c.Labels[api.LabelRunOptions],
	}

	if t.Placement != nil {
		parts = append(parts, t.Placement.Constraints...)
	}
	if t.RestartPolicy != nil && t.RestartPolicy.Condition == swarm.RestartPolicyConditionNone {
		parts = append(parts, "no restart")
	}
	for _, r := range c.Secrets {
		parts = append(parts, sparse.JSON(r.File))
	}
	for _, r := range c.Configs {
		parts = append(parts, r.ConfigName) // a directory may have gained a key
	}
	for _, p := range cmp.Or(spec.EndpointSpec, &swarm.EndpointSpec{}).Ports {
		parts = append(parts, fmt.Sprint(p.PublishedPort, p.TargetPort))
	}

	slices.Sort(parts)
	return strings.Join(parts, "\n")
}
