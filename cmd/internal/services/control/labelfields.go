package control

import (
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// labelFields are the fields of an object.Service that Docker's API has as labels.
type labelFields struct {
	stopped    bool
	preStartOf string
}

// takeLabelFields removes those labels from a requested spec, and returns what they say.
func takeLabelFields(spec *swarm.ServiceSpec) labelFields {
	fields := labelFields{stopped: spec.Labels[api.LabelStopped] == "true", preStartOf: spec.Labels[api.LabelPreStartOf]}
	spec.Labels = maps.Clone(spec.Labels)
	if fields.stopped {
		delete(spec.Labels, api.LabelStopped)
	}
	if fields.preStartOf != "" {
		delete(spec.Labels, api.LabelPreStartOf)
	}
	return fields
}

// shownLabels returns a service's labels as the API has them.
func shownLabels(s *object.Service) map[string]string {
	if !s.Stopped && s.PreStartOf == "" {
		return s.Spec.Labels
	}

	labels := map[string]string{}
	maps.Copy(labels, s.Spec.Labels)
	if s.Stopped {
		labels[api.LabelStopped] = "true"
	}
	if s.PreStartOf != "" {
		labels[api.LabelPreStartOf] = s.PreStartOf
	}
	return labels
}
