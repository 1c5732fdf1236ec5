package services_test

import (
	"context"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// counts wants the host's API to report as many running replicas as there are containers that run.
func (h *host) counts() error {
	running := map[string]uint64{}
	for _, other := range h.sim.hosts {
		for _, c := range other.running() {
			running[c.Config.Labels[object.LabelService]]++
		}
	}

	services, err := control.Reporter{Control: h.control, Observe: h.observe}.ServiceList(h.sim.t.Context(), nil, true)
	for _, s := range services {
		if err == nil && s.ServiceStatus.RunningTasks != running[s.ID] {
			return fmt.Errorf("%s counts %d replicas of %s, but %d run", h.cfg.Name, s.ServiceStatus.RunningTasks, s.Spec.Name, running[s.ID])
		}
	}
	return err
}

// observe collects the facts that a daemon would, while it has a leader.
func (h *host) observe(ctx context.Context, networks map[string]bool) (servicestatus.Facts, error) {
	f := servicestatus.Facts{
		Now: time.Now(), Self: string(h.cluster.View.Self().ID), Nodes: map[string]object.Node{}, Networks: networks,
		Routed: map[servicestatus.Container]bool{},
	}
	for _, r := range h.cluster.Endpoints.Records(shop) {
		f.Routed[servicestatus.Container{Node: string(r.Owner), ID: r.Container}] = r.Alive && r.Service != nil
	}

	nodes, err := h.nodes(ctx)
	for _, n := range nodes {
		f.Nodes[n.ID] = n
	}
	return f, err
}
