package control

import (
	"fmt"
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// checkStop refuses to stop a service while a host could lead that would start it again.
func (c *Control) checkStop(s *object.Service) error {
	if !s.Stopped() {
		return nil
	}
	return c.Require(node.FeatureStoppedServices, "stopping a service")
}

// stopsOrStarts reports whether that is all that tells two specs apart.
func stopsOrStarts(was, now swarm.ServiceSpec) bool {
	if was.Labels[api.LabelStopped] == now.Labels[api.LabelStopped] {
		return false
	}

	was.Labels, now.Labels = maps.Clone(was.Labels), maps.Clone(now.Labels)
	delete(was.Labels, api.LabelStopped)
	delete(now.Labels, api.LabelStopped)
	return sameJSON(was, now)
}

// stillStopped tells who updates a stopped service why nothing comes of that.
func stillStopped(was *swarm.ServiceSpec, now *object.Service) []string {
	if !now.Stopped() || was != nil && was.Labels[api.LabelStopped] != "true" {
		return nil
	}

	start := "service update --label-rm " + api.LabelStopped
	if stack := now.Spec.Labels[api.LabelStack]; stack != "" {
		start = "compose -p " + stack + " start"
	}
	return []string{fmt.Sprintf("service %s is stopped, and stays so until: minictl %s %[1]s", now.Spec.Name, start)}
}
