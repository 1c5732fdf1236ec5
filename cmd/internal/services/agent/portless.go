package agent

import (
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A compose file does not tell a scheduler from a server that publishes no port. The running container does, so the runner reports
// object.Status.Portless. In any doubt a replica counts as a server, whose update starts first.

const (
	// A slow server opens its port late, so a container without one is looked at again: after a tenth of its age, within these limits.
	minPortPoll = time.Second
	maxPortPoll = time.Minute

	// firstEphemeralPort is where the ports begin that the kernel gives to clients by default.
	firstEphemeralPort = 32768
)

// portWatch is what a runner remembers of its container's ports.
type portWatch struct {
	// hasListened is set once the process with serverPID has been seen to listen. It then stays a server, and is not looked at again.
	hasListened bool
	serverPID   int
	nextLook    *time.Timer
}

// updatePortless brings r.reported.Portless up to date. next is the status that the runner is about to report. A task that is only
// now becoming ready gets the field with that report, which saves a write.
func (r *runner) updatePortless(t *object.Task, o observed, next object.Status) {
	isReported := r.reported.State == swarm.TaskStateRunning
	isReady := isReported || next.State == swarm.TaskStateRunning
	if !isReady || !t.Wanted() || o.state != container.StateRunning {
		return
	}

	isPortless := mayBePortless(t) && r.listensOnNoPort(o)
	if isPortless == r.reported.Portless {
		return
	}
	r.reported.Portless = isPortless
	if isReported {
		r.a.reporter.put(r.id, r.reported)
	}
}

// mayBePortless reports whether a task is a compose replica that declares no way to reach it, and whose sockets are its own.
func mayBePortless(t *object.Task) bool {
	isDeclaredServer := len(t.Endpoint.Ports) > 0 || len(t.Options.Ports) > 0 || t.Routed.Network != ""
	return t.Rules().KeepsContainer && isolated(t) && !isDeclaredServer
}

// listensOnNoPort looks at the container's sockets. Unless one is a server's, it has the runner woken for the next look.
func (r *runner) listensOnNoPort(o observed) bool {
	if r.ports.hasListened && r.ports.serverPID == o.pid {
		return false
	}
	open, err := r.a.servers(o.pid)
	if hasServer(open) {
		r.ports.hasListened = true
		r.ports.serverPID = o.pid
		return false
	}

	if r.ports.nextLook != nil {
		r.ports.nextLook.Stop()
	}
	pause := min(max(time.Since(o.started)/10, minPortPoll), maxPortPoll)
	r.ports.nextLook = time.AfterFunc(pause, r.wake)
	return err == nil
}

// hasServer reports whether any of the ports is not that of a client, such as a resolver's unconnected UDP socket.
func hasServer(open map[port]bool) bool {
	for p := range open {
		if p.proto != network.UDP || p.number < firstEphemeralPort {
			return true
		}
	}
	return false
}
