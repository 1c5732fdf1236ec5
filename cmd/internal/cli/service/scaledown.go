package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/runtime/wait"
)

// pollInterval is how often a command asks the daemon whether tasks have ended.
const pollInterval = 200 * time.Millisecond

// awaitScaleDown returns when the replicas that the command has scaled away have stopped, so that the user's next command can
// rely on their files. Docker's progress display ignores these replicas.
func (w *watcher) awaitScaleDown(ctx context.Context) error {
	for {
		done, err := w.checkScaleDown(ctx)
		if err != nil {
			return fmt.Errorf("wait for the removed replicas to stop: %w", err)
		}
		if done {
			return nil
		}
		if !wait.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// checkScaleDown fetches the daemon's verdicts once, and names the removed replicas that still run. It reports whether there is
// nothing left to wait for.
func (w *watcher) checkScaleDown(ctx context.Context) (done bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	verdicts, err := w.poll(ctx)
	if err != nil {
		return false, err
	}

	done = true
	for _, id := range w.watchedIDs() {
		w.printFailures(ctx, id, verdicts[id])
		if verdicts[id].HasSurplus {
			done = false // the leader has yet to choose the replicas to remove
		}

		for _, task := range verdicts[id].Removing {
			// The request fails for a host that has left the cluster. Its tasks are about to be orphaned, which ends the wait.
			host, _ := w.NodeInspect(ctx, task.NodeID, client.NodeInspectOptions{})
			if slices.Contains(verdicts[id].NodesWithoutDaemon, task.NodeID) {
				// NodeInspect calls this host down, but its containers keep running.
				host.Node.Status.State = swarm.NodeStateUnknown
			}
			w.printOnce(id, describeRemoval(fmt.Sprintf("%s.%d", w.names[id], task.Slot), host.Node))
			if host.Node.Status.State != swarm.NodeStateDown { // a host that is down cannot report the task's end
				done = false
			}
		}
	}
	return done, nil
}

// describeRemoval returns the line about a removed replica that has not stopped yet.
func describeRemoval(replica string, host swarm.Node) string {
	hostname := host.Description.Hostname
	switch host.Status.State {
	case swarm.NodeStateDown:
		return fmt.Sprintf("%s may still run: %s is down, and stops it when it is back", replica, hostname)
	case swarm.NodeStateUnknown: // the host is up without its daemon
		return fmt.Sprintf("Waiting for %s on %s to stop: start the daemon there", replica, hostname)
	}
	return fmt.Sprintf("Waiting for %s on %s to stop", replica, hostname)
}
