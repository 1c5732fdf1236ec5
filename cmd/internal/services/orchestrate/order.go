package orchestrate

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// replacement is the change of a replica from a task that is meant to run to its successor.
type replacement struct {
	service   *object.Service
	old       *object.Task
	successor *object.Task
	nodes     map[string]object.Node
	// isMove is set if the replica must leave its host. The service's order of updates does not apply to that.
	isMove bool
}

// ForecastOrder returns the order in which an update to s would replace a replica that runs, provided that its host has room for two.
func ForecastOrder(s *object.Service, isPortless bool) updateorder.Order {
	old := volumebinding.Example(s, 1)
	old.Status = object.Status{State: swarm.TaskStateRunning, Portless: isPortless}
	return replacement{service: s, old: old, successor: volumebinding.Example(s, 1)}.order()
}

// order decides whether the successor starts first. As long as the successor has no host, it answers for the most favourable one.
func (r replacement) order() updateorder.Order {
	s := r.service
	// A sole writer has rules of its own, which may let it share its storage.
	isOnlyReplica := r.old.Rules().AdaptsOrder && volumebinding.Single(&s.Spec) && !soleWriter(r.nodes, s, r.old)
	competesForPorts := r.successor.Node != "" && r.successor.Node == r.old.Node && sharesNetwork(r.successor)

	switch {
	case stopFirst(s) && !r.isMove:
		return cmp.Or(updateorder.Obstacle(s.Spec), updateorder.Configured)
	case r.successor.Options.Exclusive, competesForPorts:
		return updateorder.Exclusive
	case isOnlyReplica && wantsNamesAddress(r.nodes, s, r.old):
		return updateorder.KeepsAddress
	case isOnlyReplica && r.gainsNothingByOverlap():
		return updateorder.NoPort
	}
	return r.orderOnStorage()
}

// gainsNothingByOverlap reports whether the old task gets no requests, and nobody has asked for an overlap.
func (r replacement) gainsNothingByOverlap() bool {
	// A rollback may return to a spec from before the label.
	leavesOrderOpen := cmp.Or(r.service.Spec.Labels[api.LabelDefaultOrder], r.old.Labels[api.LabelDefaultOrder]) == "true"
	// A replica that is not ready has not shown whether it listens, and no request depends on it yet.
	getsNoRequests := !isDeclaredServer(r.old) && (r.old.Status.Portless || !running(r.old))
	return getsNoRequests && (leavesOrderOpen || stopFirst(r.service))
}

// orderOnStorage returns the order that the successor's data allows. Only their common host can judge two writers.
func (r replacement) orderOnStorage() updateorder.Order {
	s, t := r.service, *r.successor
	t.Node = cmp.Or(t.Node, r.old.Node)

	isSoleWriter := soleWriter(r.nodes, s, &t)
	inheritsVolumes := t.Inherits.Node != "" && t.Inherits.Node == t.Node
	asksToShare := volumebinding.AsksStartFirst(s) && (isSoleWriter || len(volumebinding.Writable(&t)) > 0)
	mayShare := asksToShare || inheritsVolumes && !isSoleWriter

	switch {
	case mayShare && t.Node == r.old.Node:
		return updateorder.StartFirstUnlessDatabase
	case isSoleWriter, inheritsVolumes, needsHostToJudgeOverlap(r.nodes, s, &t):
		return updateorder.OneWriter
	}
	return updateorder.StartFirst
}

// stopFirst reports whether the spec asks to stop first, in the update or the rollback that the service is in.
func stopFirst(s *object.Service) bool { return updateConfig(s).Order != swarm.UpdateOrderStartFirst }
