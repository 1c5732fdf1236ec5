package ownership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// takenDomains describes the new routes of a service that lie in another stack's domain. A redirect counts like any other route.
func (c Cluster) takenDomains(change Change, wanted swarm.ServiceSpec) (takings []Taking) {
	for _, route := range routing.Of(wanted) {
		for _, owner := range c.ownersOfRoute(wanted, route) {
			if c.isOwnPartOfProject(change, route, owner) {
				continue
			}
			text := fmt.Sprintf("%s would take %s, although %s belongs to stack %s: give it a name of its own",
				wanted.Name, route.Name(), owner.host, owner.stack)
			takings = append(takings, Taking{Owner: owner.stack, Text: text})
		}
	}
	return takings
}

// domainOwner is a stack with a route on a host name, which may be a wildcard.
type domainOwner struct{ stack, host string }

// ownersOfRoute returns the other stacks from which a service would take a route.
//
// That is the stack that gets the route's requests now, so stacks that share a domain may each divide their own part. If nobody gets
// them, and the stack is new to the domain, it is all stacks there. A stack is not new to a route that it had until its removal.
func (c Cluster) ownersOfRoute(wanted swarm.ServiceSpec, route api.Route) (owners []domainOwner) {
	if serving, stack, isServed := routing.Serving(c.specs(), route.Host, route.Path); isServed {
		// No name allows two services to have one route, but the label takes it from the other.
		isRefusedAnyway := serving.Name() == route.Name() && wanted.Labels[routing.LabelFrom] == ""
		if isRefusedAnyway || !c.isOtherStack(stack) {
			return nil
		}
		return []domainOwner{{stack, serving.Host}}
	}

	if slices.Contains(c.Stacks[c.State.Name].Routes, route.Name()) {
		return nil
	}
	for _, spec := range c.specs() {
		for _, other := range routing.Of(spec) {
			owner := domainOwner{stackOf(spec), other.Host}
			if owner.stack == c.State.Name && owner.host == route.Host {
				return nil
			}
			overlaps := other.Host == route.Host || covers(other.Host, route.Host) || covers(route.Host, other.Host)
			if overlaps && c.isOtherStack(owner.stack) && !slices.Contains(owners, owner) {
				owners = append(owners, owner)
			}
		}
	}
	return owners
}

// covers reports whether a wildcard matches a host name.
func covers(wildcard, host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	return wildcard == "*."+parent
}

// isOwnPartOfProject reports whether two environments of one project only divide its domain: one has a wildcard and the other a name
// below that, or the path has the stack's name. Any other path is one that the files have for production.
func (c Cluster) isOwnPartOfProject(change Change, route api.Route, owner domainOwner) bool {
	hasOwnPath := slices.Contains(strings.Split(route.Path, "/"), c.State.Name)
	hasOwnName := route.Host != owner.host
	return (hasOwnPath || hasOwnName) && c.isSameProject(change, owner.stack)
}
