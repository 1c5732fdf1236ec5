package supervisor

import "github.com/moby/moby/api/types/container"

// edition is what a proxy's container is made of. One of another edition is replaced.
type edition struct{ image, network string }

// instance is a proxy's container.
type instance struct {
	id, token string
	edition   edition
	state     container.ContainerState

	// restarting is left alone, so that the user's command succeeds. It ends by itself then, for it may not write its socket again.
	restarting bool

	stopped bool // by a user, though it may still run
	listens bool // it has the listeners, and is not retired
	lost    bool // it does not answer, has left its network, or has had its time to retire
}

// plan is a round's work, in order.
type plan struct {
	kill   []instance
	start  bool
	revive *instance  // is started instead of a new container, so that its log goes on
	retire []instance // unless the start has failed
	remove []instance
}

// next plans the way to one proxy of an edition, or to none if that is nil.
func next(want *edition, all []instance) plan {
	p := plan{start: want != nil}
	for _, in := range all {
		fits := want != nil && in.edition == *want && !in.stopped
		switch {
		case in.restarting:
		case in.state == container.StateExited && fits && p.revive == nil:
			p.revive = &in
		case in.state == container.StatePaused, in.state == container.StateRunning && in.lost:
			p.kill = append(p.kill, in)
		case in.state != container.StateRunning:
			p.remove = append(p.remove, in)
		case in.listens && fits && p.start:
			p.start = false
		case in.listens:
			p.retire = append(p.retire, in)
		}
	}

	if !p.start && p.revive != nil {
		p.remove, p.revive = append(p.remove, *p.revive), nil
	}
	return p
}
