package api

import (
	"encoding/json"

	"github.com/moby/moby/api/types/swarm"
)

// VerdictRequest is the body of POST /cluster/verdicts, a minictl extension. A client that has changed some services repeats
// the request until they are ready or have failed. The request changes nothing in the cluster.
type VerdictRequest struct {
	// Services are the services that the client has changed so far.
	Services []WatchedService
	// CountExits asks for VerdictResponse.Exits instead of verdicts, before a change. Without Services it asks about all.
	CountExits bool `json:",omitempty"`
	// EarlierExits is the answer to that. These exits are ignored.
	EarlierExits ExitCounts `json:",omitempty"`
	// History is copied from the previous response. The first request has none.
	History json.RawMessage `json:",omitempty"`
}

// ExitCounts says how often tasks have ended although nobody has asked for that, by the IDs under which the cluster stores them.
type ExitCounts map[string]int

// WatchedService is a service that somebody waits for.
type WatchedService struct {
	Service string // full ID or name
	// EarlierUpdate is the service's update status from before the change. An update that had already been paused or rolled
	// back is no failure of the change.
	EarlierUpdate *swarm.UpdateStatus `json:",omitempty"`
	// Unchanged is set if the change only needs the service to run. Such a service is ready as soon as all its replicas are,
	// even right after a restart.
	Unchanged bool `json:",omitempty"`
}

// VerdictResponse is the response of POST /cluster/verdicts.
type VerdictResponse struct {
	Verdicts map[string]Verdict // by WatchedService.Service
	// History holds the failure counts and timers, so that the daemon keeps no state for a client. Its format is private.
	History json.RawMessage
	// Exits answers VerdictRequest.CountExits.
	Exits ExitCounts `json:",omitempty"`
}

// Verdict says whether a service is converging, ready or failed after a change. Package verdict has the rule.
type Verdict struct {
	State VerdictState
	Code  VerdictCode `json:",omitempty"` // empty if the service is ready
	// Reason explains a failure, VerdictBlocked, or the wait for a route or a paused replica, to the user.
	Reason string `json:",omitempty"`
	// FailedTask is the task that has failed last since the change, if any. It is nil if the service has failed for a reason
	// that no task's log can explain.
	FailedTask *swarm.Task `json:",omitempty"`

	Replicas    ReplicaCount
	UpdateState swarm.UpdateState `json:",omitempty"`

	// NewFailures are the tasks that have failed since the previous verdict, newest first.
	NewFailures []swarm.Task `json:",omitempty"`
	// Waiting are the tasks that cannot start yet, newest first. Their Status.Err has the reason.
	Waiting []swarm.Task `json:",omitempty"`
	// HasSurplus is set after scaling down, until the leader has chosen the replicas to remove.
	HasSurplus bool `json:",omitempty"`
	// Removing are the tasks of removed replicas that have not stopped yet.
	Removing []swarm.Task `json:",omitempty"`
	// NodesWithoutDaemon holds the IDs of the hosts of Removing that are up without their daemon. GET /nodes shows them as down.
	NodesWithoutDaemon []string `json:",omitempty"`
}

// VerdictState is the outcome of a change to a service so far.
type VerdictState string

// The states of a Verdict.
const (
	VerdictConverging VerdictState = "converging"
	VerdictReady      VerdictState = "ready"
	VerdictFailed     VerdictState = "failed"
)

// VerdictCode tells programs why a service is still converging, or why it has failed.
type VerdictCode string

// The codes of a service that is converging.
const (
	VerdictStarting   VerdictCode = "starting"   // some replicas are not ready yet
	VerdictBlocked    VerdictCode = "blocked"    // a replica has a host, but has long been waiting there, as for its storage
	VerdictUnstable   VerdictCode = "unstable"   // all replicas are ready, but one has just failed, or its daemon is down
	VerdictMonitoring VerdictCode = "monitoring" // all replicas are ready, and the update is in its monitor period or a new port in doubt
)

// The codes of a service that has failed.
const (
	VerdictRemoved         VerdictCode = "removed"          // the service no longer exists
	VerdictSuperseded      VerdictCode = "superseded"       // somebody has given the service another spec
	VerdictRolledBack      VerdictCode = "rolled-back"      // the rollback of its update has begun or ended
	VerdictPaused          VerdictCode = "paused"           // its update is paused
	VerdictStopped         VerdictCode = "stopped"          // a replica has ended, and its restart policy does not restart it
	VerdictCrashLoop       VerdictCode = "crash-loop"       // one replica has failed too often
	VerdictUnhealthy       VerdictCode = "unhealthy"        // a replica runs, but fails its health check
	VerdictStillStarting   VerdictCode = "still-starting"   // a replica with data has long not become ready, and is left running
	VerdictUnschedulable   VerdictCode = "unschedulable"    // a replica finds no host, or its predecessor's host is down
	VerdictRouteBroken     VerdictCode = "route-broken"     // a route that answered before the change gives 5xx or nothing
	VerdictPortClosed      VerdictCode = "port-closed"      // a new published port is open on no host
	VerdictMissingReplicas VerdictCode = "missing-replicas" // replicas are missing, and no task is under way for them
)

// MeetsCondition reports whether a service with these replicas meets a condition of depends_on, so that its dependent may start.
func MeetsCondition(replicas ReplicaCount, condition Condition) bool {
	switch condition {
	case ConditionCompleted:
		return replicas.Completed >= replicas.Wanted
	case ConditionHealthy:
		return replicas.HasAllReplicas()
	}
	return replicas.Started >= replicas.Wanted
}
