package stackfile

import (
	"maps"

	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
)

// idleLabels names the io.minictl.* labels that would have no effect. The daemon refuses them too, but when other objects of the stack
// may have changed.
func (s *Stack) idleLabels() (out []string) {
	add := func(object node, mistakes labelcheck.Mistakes) {
		for _, m := range mistakes {
			out = append(out, object.path+": "+m.Text)
		}
	}

	for _, n := range s.find("services.*") {
		add(n, labelcheck.InServiceLabels(labelsAt(n, "deploy.labels"), labelsAt(n, "labels")))
	}
	for _, n := range s.find("networks.*") {
		add(n, labelcheck.InNetwork(labelsAt(n, "labels"), labelsAt(n, "driver_opts")))
	}
	for _, n := range s.find("volumes.*") {
		add(n, labelcheck.In(labelcheck.Volume, labelsAt(n, "labels")))
	}
	for _, n := range s.find("secrets.*") {
		add(n, labelcheck.In(labelcheck.Secret, labelsAt(n, "labels")))
	}
	for _, n := range s.find("configs.*") {
		add(n, labelcheck.In(labelcheck.Config, labelsAt(n, "labels")))
	}
	return out
}

func labelsAt(object node, pattern string) map[string]string {
	labels := map[string]string{}
	for _, n := range object.find(pattern) {
		maps.Copy(labels, n.labels())
	}
	return labels
}
