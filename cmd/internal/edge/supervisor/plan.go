package supervisor

import "github.com/moby/moby/api/types/container"

// proxyVersion is what a proxy's container is made of. One of another proxyVersion is replaced.
type proxyVersion struct{ image, network string }

// proxyContainer is a proxy's container.
type proxyContainer struct {
	id, token string
	version   proxyVersion
	state     container.ContainerState

	// restarting is left alone, so that the user's command succeeds. It ends by itself then, for it may not write its socket again.
	restarting bool

	stopped   bool // by a user, though it may still run
	listening bool // it has the listeners, and is not retired
	defunct   bool // it does not answer, has left its network, or has had its time to retire
}

// plan is a round's work, in order.
type plan struct {
	kill   []proxyContainer
	start  bool
	reuse  *proxyContainer  // is started instead of a new container, so that its log goes on
	retire []proxyContainer // unless the start has failed
	remove []proxyContainer
}

// planContainers plans the way to one proxy of an edition, or to none if that is nil.
func planContainers(want *proxyVersion, all []proxyContainer) plan {
	p := plan{start: want != nil}
	for _, in := range all {
		fits := want != nil && in.version == *want && !in.stopped
		switch {
		case in.restarting:
		case in.state == container.StateExited && fits && p.reuse == nil:
			p.reuse = &in
		case in.state == container.StatePaused, in.state == container.StateRunning && in.defunct:
			p.kill = append(p.kill, in)
		case in.state != container.StateRunning:
			p.remove = append(p.remove, in)
		case in.listening && fits && p.start:
			p.start = false
		case in.listening:
			p.retire = append(p.retire, in)
		}
	}

	if !p.start && p.reuse != nil {
		p.remove, p.reuse = append(p.remove, *p.reuse), nil
	}
	return p
}
