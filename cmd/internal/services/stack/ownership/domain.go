package ownership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// domains says who has which host names before a change.
type domains struct {
	routes       routing.Table
	ownHosts     map[string]bool // the host names on which the changing stack has a route
	formerRoutes map[string]bool // the names of the routes in that stack's last release
	otherOwners  []domainOwner
}

func (c Cluster) domains() domains {
	d := domains{
		routes:       routing.TableOf(c.specs()...),
		ownHosts:     map[string]bool{},
		formerRoutes: xslices.Set(c.Stacks[c.State.Name].Routes),
	}
	for _, spec := range c.specs() {
		for _, route := range routing.Of(spec) {
			switch stack := stackOf(spec); {
			case stack == c.State.Name:
				d.ownHosts[route.Host] = true
			case c.isOtherStack(stack):
				d.otherOwners = append(d.otherOwners, domainOwner{stack, route.Host})
			}
		}
	}
	return d
}

// takenDomains describes the new routes of a service that lie in another stack's domain. A redirect counts like any other route.
func (c Cluster) takenDomains(current func() domains, change Change, wanted swarm.ServiceSpec) (takings []Taking) {
	for _, route := range routing.Of(wanted) {
		for _, owner := range c.ownersOfRoute(current(), wanted, route) {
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
func (c Cluster) ownersOfRoute(d domains, wanted swarm.ServiceSpec, route api.Route) (owners []domainOwner) {
	if serving, stack, isServed := d.routes.Serving(route.Host, route.Path); isServed {
		// No name allows two services to have one route, but the label takes it from the other.
		isRefusedAnyway := serving.Name() == route.Name() && wanted.Labels[routing.LabelFrom] == ""
		if isRefusedAnyway || !c.isOtherStack(stack) {
			return nil
		}
		return []domainOwner{{stack, serving.Host}}
	}

	if d.formerRoutes[route.Name()] || d.ownHosts[route.Host] {
		return nil
	}
	for _, owner := range d.otherOwners {
		overlaps := owner.host == route.Host || covers(owner.host, route.Host) || covers(route.Host, owner.host)
		if overlaps && !slices.Contains(owners, owner) {
			owners = append(owners, owner)
		}
	}
	return owners
}

// covers reports whether a wildcard matches a host name.
func covers(wildcard, host string) bool {
	domain, isWildcard := strings.CutPrefix(wildcard, "*.")
	_, parent, _ := strings.Cut(host, ".")
	return isWildcard && domain == parent
}

// isOwnPartOfProject reports whether two environments of one project only divide its domain: one has a wildcard and the other a name
// below that, or the path has the stack's name. Any other path is one that the files have for production.
func (c Cluster) isOwnPartOfProject(change Change, route api.Route, owner domainOwner) bool {
	hasOwnPath := slices.Contains(strings.Split(route.Path, "/"), c.State.Name)
	hasOwnName := route.Host != owner.host
	return (hasOwnPath || hasOwnName) && c.isSameProject(change, owner.stack)
}
