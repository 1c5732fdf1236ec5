package table

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// crashLoopFailures is the number of consecutive failures after which requests no longer wait for a replica.
	crashLoopFailures = 3
	// longRestartDelay is a restart delay that is too long for a client to wait for.
	longRestartDelay = 20 * time.Second
)

// replicaIndex finds the upstreams of a service: the replicas to which the proxy may send requests.
//
// It knows a replica from two sources, either of which may be ahead. The task comes from the cluster's store. The
// endpoint record comes directly from the replica's host, and names the service while the replica is ready.
type replicaIndex struct {
	self           cluster.NodeID
	tasks          map[string][]*object.Task  // by service ID
	readyEndpoints map[string][]cluster.Owned // by service ID
	downNodes      map[string]bool            // by node ID
}

func newReplicaIndex(self cluster.NodeID, tasks []*object.Task, endpoints []cluster.Owned) replicaIndex {
	index := replicaIndex{
		self:           self,
		tasks:          map[string][]*object.Task{},
		readyEndpoints: map[string][]cluster.Owned{},
		downNodes:      map[string]bool{},
	}
	for _, task := range tasks {
		index.tasks[task.Service] = append(index.tasks[task.Service], task)
	}

	for _, endpoint := range endpoints {
		switch {
		case !endpoint.Alive:
			index.downNodes[string(endpoint.Owner)] = true
		case endpoint.Awaited && !endpoint.Unattended: // requests wait in the proxy, for the replica's return or for its replacement
		case endpoint.Service != nil && endpoint.Address.IsValid():
			serviceID := endpoint.Service.ID
			index.readyEndpoints[serviceID] = append(index.readyEndpoints[serviceID], endpoint)
		}
	}
	return index
}

// upstreams returns the service's ready replicas, sorted by address and without duplicates. ports holds the current
// ports of the service's routes.
func (index replicaIndex) upstreams(service *object.Service, ports routePorts) []wire.Upstream {
	var upstreams, replaced []wire.Upstream
	for _, endpoint := range index.readyEndpoints[service.ID] {
		upstream := wire.Upstream{Addr: endpoint.Address, Local: endpoint.Owner == index.self}
		task := index.findTask(endpoint)
		if task != nil {
			upstream.Ports = portOverrides(task, ports)
			upstream.Standby = task.OnStandby()
		}

		if task != nil && !task.Wanted() {
			replaced = append(replaced, upstream)
		} else {
			upstreams = append(upstreams, upstream)
		}
	}

	// A host with a broken disk or without its daemon does not withdraw a replaced task. That task serves only while no other does.
	if len(upstreams) == 0 {
		upstreams = replaced
	}

	slices.SortStableFunc(upstreams, func(a, b wire.Upstream) int { return a.Addr.Compare(b.Addr) })
	return slices.CompactFunc(upstreams, func(a, b wire.Upstream) bool { return a.Addr == b.Addr })
}

// findTask returns the task that a ready endpoint belongs to, or nil if this host has not received the task yet.
func (index replicaIndex) findTask(endpoint cluster.Owned) *object.Task {
	for _, task := range index.tasks[endpoint.Service.ID] {
		if task.Node != string(endpoint.Owner) {
			continue
		}
		if task.Status.Container == endpoint.Container || task.ContainerName() == endpoint.Name {
			return task
		}
	}
	return nil
}

// portOverrides returns the task's ports that differ from the service's current ports, or nil. They differ during an
// update that changes a route's port: the old tasks still listen on the old port.
func portOverrides(task *object.Task, current routePorts) routePorts {
	var overrides routePorts
	for route, taskPort := range task.Routed.Ports {
		currentPort, isServed := current[route]
		if !isServed || currentPort == taskPort {
			continue
		}

		if overrides == nil {
			overrides = routePorts{}
		}
		overrides[route] = taskPort
	}
	return overrides
}

// isUpstreamPending reports whether a request that finds no upstream for the service should wait for one.
func (index replicaIndex) isUpstreamPending(service *object.Service) bool {
	replicated := service.Spec.Mode.Replicated
	isScaledToZero := replicated != nil && replicated.Replicas != nil && *replicated.Replicas == 0
	if service.Stopped || isScaledToZero {
		return false
	}
	return slices.ContainsFunc(index.tasks[service.ID], index.mayServeSoon)
}

// mayServeSoon reports whether the task, or its replacement, can be expected to become an upstream shortly.
func (index replicaIndex) mayServeSoon(task *object.Task) bool {
	switch {
	case !task.Wanted() || index.downNodes[task.Node]:
		return false

	case task.Ended():
		// Wait only while the leader has yet to decide on a replacement.
		return task.Unreplaced()

	case task.State() == swarm.TaskStateRunning:
		// If a running task is not an upstream, it is just being connected, or the withdrawal of its endpoint has
		// arrived before its replacement task. Wait, unless the task is down or listens on none of the routes' ports.
		return task.Serves() && !task.Deaf()

	case task.Desired == swarm.TaskStateReady && task.Delay >= longRestartDelay:
		return false
	}

	if exit, hasExited := task.Life().ExitBeforeRun(); hasExited && task.Status.Run > task.Run {
		// The task's host restarts the container.
		return exit.Delay < longRestartDelay && task.Life().ShortRunsInARow() < crashLoopFailures
	}

	// The task has not started yet. WaitHold does not count as blocked: it ends with the move or restore of a volume.
	isBlocked := task.WaitsFor != "" && task.WaitsFor != object.WaitHold
	return !isBlocked && task.CountFailures() < crashLoopFailures
}
