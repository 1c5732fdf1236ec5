package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// RouteClaims checks a service's routes, and settles their conflicts with other services.
type RouteClaims struct {
	records   records
	sealer    Sealer
	takesFrom []string
	succeeds  bool
}

// RouteClaims returns the RouteClaims with the settings of c.
func (c *Control) RouteClaims() RouteClaims {
	return RouteClaims{records: c.records(), sealer: c.Sealer, takesFrom: c.takesFrom, succeeds: c.succeeds}
}

// WithRoutesTakenFrom returns a Control whose writes take from the named services the routes that are in their way. That
// is one transaction, so that no request finds a name without a route.
func (c *Control) WithRoutesTakenFrom(from []string) *Control {
	taking := *c
	taking.takesFrom = from
	return &taking
}

// WithRouteHandoverFrom is like WithRoutesTakenFrom, but leaves the named services the routes that a new service can have
// beside them. As the older ones they get the requests, until the caller removes those routes.
func (c *Control) WithRouteHandoverFrom(from []string) *Control {
	taking := c.WithRoutesTakenFrom(from)
	taking.succeeds = true
	return taking
}

// takingAsAsked is Taking for a request with routing.LabelFrom, which it removes.
func (c *Control) takingAsAsked(spec *swarm.ServiceSpec) *Control {
	from, asked := spec.Labels[routing.LabelFrom]
	if !asked {
		return c
	}

	spec.Labels = maps.Clone(spec.Labels)
	delete(spec.Labels, routing.LabelFrom)
	return c.WithRoutesTakenFrom(strings.Fields(from))
}

// claimRoutes refuses a service's routes, or its ports beside those of others. Otherwise it returns the writes that they need besides
// the service's own. was is nil for a new service.
func (c RouteClaims) claimRoutes(ctx context.Context, s, was *object.Service, others []*object.Service, fresh bool) (txn store.Txn, err error) {
	if err := routing.Check(s.Spec); err != nil {
		return txn, invalid("service %s: %v", s.Spec.Name, err)
	}

	// A rollback by the leader may have brought a conflict about. That must not keep anybody from scaling either service.
	if !claimsMore(was, s) {
		return txn, nil
	}

	var beside []swarm.ServiceSpec
	for _, other := range others {
		switch {
		case !slices.Contains(c.takesFrom, other.Spec.Name):
			beside = append(beside, other.Spec)
		case c.succeeds && was == nil && routing.CanServeDuringHandover(other.Spec, s.Spec):
			beside = append(beside, routing.With(other.Spec, routing.RoutesKept(other.Spec, s.Spec)))
		default:
			if other, err = yield(&txn, other, s); err != nil {
				return txn, err
			}
			beside = append(beside, other.Spec)
		}
	}

	if conflicts := routing.Conflicts(s.Spec, beside); len(conflicts) > 0 {
		return txn, invalid("%s", conflicts[0].Text)
	}
	return txn, c.checkRouteFiles(ctx, s, fresh)
}

func routed(spec *swarm.ServiceSpec) bool { return spec != nil && len(routing.Of(*spec)) > 0 }

// claimsMore reports whether a service gets other routes, or a port that routes need.
func claimsMore(was, s *object.Service) bool {
	var before swarm.ServiceSpec
	if was != nil {
		before = was.Spec
	}

	const everywhere = swarm.PortConfigPublishModeIngress
	return before.Labels[api.LabelRoutes] != s.Spec.Labels[api.LabelRoutes] ||
		routing.EdgePort(before, everywhere) == 0 && routing.EdgePort(s.Spec, everywhere) != 0
}

// yield returns a service without the routes that are in another's way, and adds that change to a transaction.
func yield(txn *store.Txn, s, to *object.Service) (*object.Service, error) {
	kept := routing.RoutesKept(s.Spec, to.Spec)
	if slices.Equal(kept, routing.Of(s.Spec)) {
		return s, nil
	}

	next := *s
	next.Spec, next.Version, next.Updated = routing.With(s.Spec, kept), s.Version+1, time.Now().UTC()
	op, err := object.Put(object.KeyService+s.ID, &next)
	txn.If, txn.Then = append(txn.If, store.Cond{Key: op.Key, Rev: s.Rev}), append(txn.Then, op)
	return &next, err
}

// restrictionWarnings says where changed routes are less protected than the user may think. was is nil for a new service.
func (w warner) restrictionWarnings(ctx context.Context, was, now *swarm.ServiceSpec) []string {
	if !routed(was) && !routed(now) {
		return nil
	}

	all, _ := serviceKind.all(ctx, w.records, false) // the write has succeeded, whatever fails here
	others := object.OtherSpecs(all, now.Name)

	exposures := routing.Exposures(*now, others...)
	if was == nil {
		return exposures
	}
	known := routing.Exposures(*was, others...)
	exposures = slices.DeleteFunc(exposures, func(warning string) bool { return slices.Contains(known, warning) })
	return append(routing.LiftedRestrictions(*was, *now, others...), exposures...)
}

// lostRoutes warns a client that may not know that it has just taken a site down: docker's drops x-routes without a word.
func lostRoutes(was, now *swarm.ServiceSpec) []string {
	if !routed(was) || routed(now) || now.Labels[api.LabelStack] == "" {
		return nil
	}
	return []string{fmt.Sprintf("service %s no longer answers for %s, or any other name. docker stack deploy ignores x-routes: use "+
		"minictl stack deploy, or write the routes in deploy.labels as %s.", now.Name, routing.Of(*was)[0].URL(), api.LabelRoutes)}
}

// contestedPorts warns if a service that was just written wants a port on its replicas' hosts that routes need there, or the reverse.
func (w warner) contestedPorts(ctx context.Context, s *object.Service) (out []string) {
	if !routed(&s.Spec) && hostEdgePort(s) == 0 {
		return nil
	}

	// The write has succeeded, whatever fails here.
	all, _ := serviceKind.all(ctx, w.records, false)
	if !slices.ContainsFunc(all, func(v *object.Service) bool { return routed(&v.Spec) }) || w.someHostIsFree(ctx) {
		return nil
	}

	for _, v := range all {
		if port := hostEdgePort(v); port != 0 && (v.ID == s.ID || routed(&s.Spec)) {
			out = append(out, fmt.Sprintf("service %s publishes port %d on its replicas' hosts, and all hosts need it for routes: whichever "+
				"comes second there does not start. Keep the service to hosts with `minictl node update --label-add %s=false NODE`.",
				v.Spec.Name, port, api.LabelEdge))
		}
	}
	return out
}

// hostEdgePort returns a port of the routes that a service publishes on its replicas' hosts, or 0.
func hostEdgePort(s *object.Service) uint32 {
	ports := swarm.ServiceSpec{EndpointSpec: &swarm.EndpointSpec{Ports: held(s)}}
	return routing.EdgePort(ports, swarm.PortConfigPublishModeHost)
}

// someHostIsFree reports whether a host has no proxy.
func (w warner) someHostIsFree(ctx context.Context) bool {
	edge, _ := object.ReadEdge(ctx, w.records.store, false) // it is only for a warning
	nodes, _ := w.records.cluster.NodeList(ctx, nil)
	return slices.ContainsFunc(nodes, func(n swarm.Node) bool { return !edge.Serves(n.Spec.Role == swarm.NodeRoleWorker, n.Spec.Labels) })
}
