package stack

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Three labels of a compose service switch on the rules for unhealthy replicas, for replicas that listen on no port, and for updates
// behind routes. Clients before protocol 7 do not set these rule labels, so their services and releases lack them. A stack gets them
// with its next deploy, and never loses them again. They replace no container, and diff does not report that they come or go.

const (
	reasonGetsRules = "gets the new rules, and keeps its containers"
	noteOnRules     = "three new rules apply from this deploy on. A replica that fails its health check keeps running, and with " +
		"restart: always or unless-stopped it is restarted after 5 minutes: " + api.KeyRestartUnhealthy + " sets that time. " +
		"A single replica that listens on no port stops before its successor starts: deploy.update_config.order overrides that. " +
		"Routes switch to a new release at once, so with start-first all old and new replicas run for a moment: " +
		"deploy.update_config.parallelism overrides that"
)

func hasRules(spec swarm.ServiceSpec) bool { return spec.Labels[api.LabelRestartUnhealthy] != "" }

// hasRules reports whether any of the stack's services has the rule labels.
func (s *clusterState) hasRules() bool { return slices.ContainsFunc(s.ownSpecs(), hasRules) }

// withRulesOf returns a copy of spec with the rule labels of source.
func withRulesOf(source, spec swarm.ServiceSpec) swarm.ServiceSpec {
	labels := map[string]string{}
	maps.Copy(labels, spec.Labels)
	for _, key := range []string{api.LabelRestartUnhealthy, api.LabelDefaultOrder, api.LabelSwitchRoutes} {
		if value, isSet := source.Labels[key]; isSet {
			labels[key] = value
		}
	}
	spec.Labels = labels
	return spec
}

// withPresentRules gives the rule labels to a spec from an earlier release or client, if the stack has them.
func (s *clusterState) withPresentRules(spec swarm.ServiceSpec) swarm.ServiceSpec {
	if hasRules(spec) || api.IsJob(spec) || !object.IsFromCompose(spec.TaskTemplate.ContainerSpec.Labels) || !s.hasRules() {
		return spec
	}
	if current := s.service(spec.Name); current != nil && hasRules(current.Spec) {
		return withRulesOf(current.Spec, spec)
	}

	// Such a spec does not tell whether its file has chosen the order, so the order stays as it is.
	defaults := map[string]string{api.LabelRestartUnhealthy: api.DefaultRestartUnhealthy.String()}
	return withRulesOf(swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: defaults}}, spec)
}

// addRules changes the plan to update the services that it would keep, but that lack the rule labels. A one-shot service that has
// done its work gets them with its next run.
func (p plan) addRules(state *clusterState) {
	for i := range p {
		st := &p[i]
		current := state.service(st.Spec.Name)
		if st.Action != keep || !st.bringsRules(state) {
			continue
		}
		if state.isOneShot(st.ReleaseService) {
			st.Spec.Labels = current.Spec.Labels // a leader before protocol 7 would miss the labels on the service
			continue
		}
		st.Action = update
		st.OnlyAddsRules = true
		st.Spec = withRulesOf(st.Spec, state.withNetworkNames(current.Spec))
		st.Reasons = append(st.Reasons, reasonGetsRules)
	}
}

// bringsRules reports whether a step's spec has the rule labels, and its service exists without them.
func (st step) bringsRules(state *clusterState) bool {
	current := state.service(st.Spec.Name)
	return current != nil && !hasRules(current.Spec) && hasRules(st.Spec)
}

// notesOnRules explains the rules if the plan brings them to a service.
func (p plan) notesOnRules(state *clusterState) []string {
	bringsRules := slices.ContainsFunc(p, func(st step) bool { return st.Action != keep && st.bringsRules(state) })
	if !bringsRules {
		return nil
	}
	return []string{noteOnRules}
}

// diffRestartUnhealthy describes how api.LabelRestartUnhealthy changes, in at most one line.
func diffRestartUnhealthy(oldValue, newValue string) []string {
	switch {
	case newValue == "" || (oldValue == "" && newValue == api.DefaultRestartUnhealthy.String()):
		return nil
	case oldValue == "":
		return []string{fmt.Sprintf("+ %s: %s", api.KeyRestartUnhealthy, newValue)}
	}
	return []string{fmt.Sprintf("~ %s: %s → %s", api.KeyRestartUnhealthy, oldValue, newValue)}
}
