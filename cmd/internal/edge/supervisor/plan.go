package supervisor

import "github.com/moby/moby/api/types/container"

// proxyVersion holds the settings that a proxy's container was created with. If either changes, the container is
// replaced.
type proxyVersion struct {
	image   string
	network string // the ID of the overlay network that connects proxies and replicas
}

// proxyContainer is the observed state of a container that runs, or ran, this host's reverse proxy.
type proxyContainer struct {
	id      string
	token   string // the random name in the container's label, which also names the proxy's runtime directory
	version proxyVersion
	state   container.ContainerState

	restarting bool // `docker restart` is in progress
	stopped    bool // a user has told the container to stop; it may still be running
	listening  bool // the proxy has the listening sockets, and has not been told to retire
	frozen     bool // the proxy gets no routing table
	defunct    bool // the proxy does not respond, has left its network, or has taken too long to retire
}

// plan lists the steps of one reconcile, in the order in which they are carried out.
type plan struct {
	kill   []proxyContainer // running or paused containers that cannot serve
	start  bool             // whether to start a proxy
	reuse  *proxyContainer  // an exited container to start instead of a new one; may be nil
	retire []proxyContainer // proxies to shut down gracefully, unless the start has failed
	remove []proxyContainer // containers that are not running
}

// planContainers returns the steps that leave exactly one listening proxy of the desired version, or none if desired
// is nil.
func planContainers(desired *proxyVersion, containers []proxyContainer) plan {
	p := plan{start: desired != nil}
	for _, c := range containers {
		isUsable := desired != nil && c.version == *desired && !c.stopped
		isRunning := c.state == container.StateRunning

		switch {
		case c.restarting:
			// Leave the container alone, so that the user's command succeeds. The restarted proxy then exits by
			// itself, because it no longer has permission to create its control socket.
		case c.state == container.StateExited && isUsable && p.reuse == nil:
			// Starting the same container again keeps the proxy's log.
			p.reuse = &c
		case c.state == container.StatePaused || (isRunning && c.defunct):
			p.kill = append(p.kill, c)
		case !isRunning:
			p.remove = append(p.remove, c)
		case c.listening && isUsable && !c.frozen && p.start:
			// This is the proxy to keep.
			p.start = false
		case c.listening:
			p.retire = append(p.retire, c)
		default:
			// The proxy has retired, and is finishing its requests.
		}
	}

	if !p.start && p.reuse != nil {
		p.remove = append(p.remove, *p.reuse)
		p.reuse = nil
	}
	return p
}
