package control

import (
	"context"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/probe"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// baselineTimeout is how long a replica that hangs can delay the change that is to cure it.
const baselineTimeout = 3 * time.Second

// Prober finds out which routes of services answer.
type Prober struct {
	probeReplicas func(ctx context.Context, routes map[string][]api.Route, timeout time.Duration) []api.ReplicaProbe // optional
}

// Prober returns the Prober with the settings of c.
func (c *Control) Prober() Prober {
	return Prober{probeReplicas: c.ProbeReplicas}
}

// ProbeRoutes requests some services' routes from their replicas. It skips a service whose updates are to continue after a failure.
func (p Prober) ProbeRoutes(ctx context.Context, services []swarm.ServiceSpec, timeout time.Duration) []api.ReplicaProbe {
	routes := map[string][]api.Route{}
	for _, spec := range services {
		if judged := judgedRoutes(spec); len(judged) > 0 {
			routes[spec.Name] = judged
		}
	}
	if len(routes) == 0 || p.probeReplicas == nil {
		return nil
	}
	return p.probeReplicas(ctx, routes, timeout)
}

// judgedRoutes returns the routes whose failure would fail an update to spec.
func judgedRoutes(spec swarm.ServiceSpec) []api.Route {
	if spec.UpdateConfig != nil && spec.UpdateConfig.FailureAction == swarm.UpdateFailureActionContinue {
		return nil
	}
	return probe.RoutesOf(spec.Labels)
}

// TakeBaseline finds out which routes of some services answer now. Call it before changing the services.
func (p Prober) TakeBaseline(ctx context.Context, services ...swarm.ServiceSpec) verdict.Baseline {
	return verdict.NewBaseline(p.ProbeRoutes(ctx, services, baselineTimeout))
}

// WithBaseline returns a Control whose updates take no baseline of their own. In a change to several services, an earlier step
// may have broken a route already.
func (c *Control) WithBaseline(baseline verdict.Baseline) *Control {
	with := *c
	with.baseline = &baseline
	return &with
}

// baselineForUpdate returns the baseline for giving a service a new spec.
func (c *Control) baselineForUpdate(ctx context.Context, was *object.Service, spec swarm.ServiceSpec) verdict.Baseline {
	switch {
	case c.baseline != nil:
		return *c.baseline
	case replacesTasks(was.Spec, spec) || unfinished(was.Update):
		return c.Prober().TakeBaseline(ctx, was.Spec)
	}
	return nil
}

// baselineForReplacement returns the baseline for replacing the content of a secret or config. Errors are left to the transaction
// that follows, which reads the same records.
func (c Contents) baselineForReplacement(ctx context.Context, noun, ref string) verdict.Baseline {
	_, record, err := c.loadCurrentVersion(ctx, noun, ref, false)
	if err != nil {
		return nil
	}
	services, _ := serviceKind.all(ctx, c.records, false)

	var specs []swarm.ServiceSpec
	for _, service := range servicesUsing(record, services) {
		specs = append(specs, service.Spec)
	}
	return c.prober.TakeBaseline(ctx, specs...)
}

// requiredRoutes returns the part of the change's baseline that the service's new replicas must answer.
func (c change) requiredRoutes() verdict.Baseline {
	if c.rollback != "" {
		return nil // there is nothing better to go back to
	}
	required := verdict.Baseline{}
	for _, route := range judgedRoutes(c.spec) {
		if c.baseline.Has(route) {
			required[route.Name()] = c.baseline[route.Name()]
		}
	}
	return required
}
