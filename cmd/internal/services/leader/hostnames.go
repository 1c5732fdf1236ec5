package leader

import (
	"cmp"
	"context"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A compose replica with data keeps its host name: each new task gets the name that the replica last ran under. A replica that has
// never run gets object.DefaultHostname. Any other name is also recorded in the store, for the time when the replica has no tasks.

// shortContainerID matches the host name that the engine gives a container. A worker's report must not bring in any other name.
var shortContainerID = regexp.MustCompile(`^[0-9a-f]{12}`)

// keepHostnames gives their replicas' host names to the tasks that a plan assigns to hosts, and brings the records up to date.
func (o *orchestrator) keepHostnames(ctx context.Context, plannedTasks []*object.Task, nodes []object.Node) error {
	recorded, err := object.KeptHostnames(ctx, o.cfg.Store)
	if err != nil {
		return err
	}
	lastTasks := o.lastTasks(recorded, nodes)

	for _, task := range plannedTasks {
		replica, keeps := o.replicaWithHostname(task, nodes)
		switch {
		case !keeps:
		case !o.isAssignedNow(task):
			task.Hostname = hostnameOf(task) // it may have to create its container again
		case !task.SharesStorage(): // a task that starts beside its predecessor needs another name, which the replica then keeps
			task.Hostname = cmp.Or(hostnameOf(lastTasks[replica]), recorded[replica], defaultHostname(task, replica))
		}
	}

	// The tasks hold the names meanwhile, so a failure must not hold up the plan.
	if err := o.recordHostnames(ctx, recorded, lastTasks, nodes); err != nil && ctx.Err() == nil {
		o.log.Warn("cannot record replicas' host names; will retry", "err", err)
	}
	return nil
}

// replicaWithHostname returns a task's replica, and whether that keeps its host name.
func (o *orchestrator) replicaWithHostname(task *object.Task, nodes []object.Node) (replica object.Replica, keeps bool) {
	service := o.view.Services[task.Service]
	if service == nil || !task.SoleWriter {
		return replica, false
	}

	node, _ := findNode(nodes, task.Node) // a removed host's tasks still tell the name
	return volumebinding.ReplicaOf(service, task), volumebinding.KeepsHostname(service, task, node)
}

func findNode(nodes []object.Node, id string) (node object.Node, isMember bool) {
	i := slices.IndexFunc(nodes, func(node object.Node) bool { return node.ID == id })
	if i < 0 {
		return node, false
	}
	return nodes[i], true
}

// lastTasks returns, for each replica that keeps its host name, the task that has last worked on its data. It leaves out a replica
// whose record says more than its tasks.
func (o *orchestrator) lastTasks(recorded map[object.Replica]string, nodes []object.Node) map[object.Replica]*object.Task {
	last := map[object.Replica]*object.Task{}
	for _, task := range o.view.Tasks {
		replica, keeps := o.replicaWithHostname(task, nodes)
		claim := claimOf(task)
		if !keeps || claim == noClaim || (claim != runsNow && recorded[replica] != "") {
			continue
		}

		other := last[replica]
		if other == nil || cmp.Or(cmp.Compare(claim, claimOf(other)), object.Older(task, other)) > 0 {
			last[replica] = task
		}
	}
	return last
}

// hostnameClaim ranks a replica's tasks by how surely its data is filed under their host names.
type hostnameClaim int

const (
	noClaim    hostnameClaim = iota // the task has not started, or has ended before it was ready, as a failed update does
	isStarting                      // the task has yet to be ready
	hasRun                          // the task has been ready
	runsNow                         // the task is ready, and meant to go on
)

func claimOf(task *object.Task) hostnameClaim {
	switch {
	case hostnameOf(task) == "":
		return noClaim
	case task.State() == swarm.TaskStateRunning && task.Wanted():
		return runsNow
	case !task.Status.Started.IsZero():
		return hasRun
	case task.State() == swarm.TaskStateStarting && task.Wanted():
		return isStarting
	}
	return noClaim
}

// hostnameOf returns the host name of a task's container. The task may be nil.
func hostnameOf(task *object.Task) string {
	if task == nil {
		return ""
	}
	return cmp.Or(task.Hostname, shortContainerID.FindString(task.Status.Container))
}

func defaultHostname(task *object.Task, replica object.Replica) string {
	return object.DefaultHostname(task.Labels[api.LabelStack], replica)
}

// recordHostnames writes the names of lastTasks that a replica would not get otherwise. It deletes the records of global services'
// replicas on removed hosts.
func (o *orchestrator) recordHostnames(
	ctx context.Context, recorded map[object.Replica]string, lastTasks map[object.Replica]*object.Task, nodes []object.Node,
) error {
	isGone := func(replica object.Replica) bool {
		_, isMember := findNode(nodes, replica.Global)
		return replica.Global != "" && !isMember
	}

	batch := &txnBatch{stillLeader: store.Cond{Key: keyTerm, Rev: o.term}}
	for replica := range recorded {
		if isGone(replica) {
			batch.delete(object.KeptHostname{Replica: replica}.Key())
		}
	}
	for replica, task := range lastTasks {
		kept := object.KeptHostname{Replica: replica, Hostname: hostnameOf(task)}
		known := recorded[replica]
		if known == "" && replica.Global == "" { // a global replica's default would change when a backup is restored on a new host
			known = defaultHostname(task, replica)
		}
		if kept.Hostname == known || isGone(replica) {
			continue
		}

		op, err := object.Put(kept.Key(), kept)
		if err != nil {
			return err
		}
		txn := batch.reserve(len(op.Key) + len(op.Value))
		txn.Then = append(txn.Then, op)
	}

	for _, txn := range batch.txns {
		if _, err := o.cfg.Store.Txn(ctx, txn); err != nil {
			return err
		}
	}
	return nil
}
