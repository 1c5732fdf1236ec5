package dial

import (
	"context"
	"slices"
	"time"
)

// headStart is how long a manager may take before the next is tried as well. The slow one is not given up, since a jump host or
// a touch of a key may take longer.
const headStart = 3 * time.Second

// attempt is a login to a candidate.
type attempt struct {
	candidate
	dialer *sshDialer // nil if the address is invalid
	view   clusterView
	err    error
}

// fetchView does not count the login's time, in which the user may be typing a password.
func (a *attempt) fetchView(ctx context.Context) (err error) {
	if _, err := a.dialer.awaitLogin(ctx); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	a.view, err = fetchView(WithoutHandshakes(ctx), a.dialer.connect)
	return err
}

func (a *attempt) hasPrompted() bool { return a.dialer != nil && a.dialer.hasPrompted() }

func (a *attempt) close() {
	if a.dialer != nil {
		a.dialer.close()
	}
}

// race checks candidates in their order, each as soon as an earlier one has ended or has had its head start. It returns the first
// attempt that decides, or nil, and those that have ended before. All logins but the deciding one are closed.
func (d *failoverDialer) race(
	queue []candidate, check func(context.Context, *attempt) error, decides func(*attempt) bool,
) (decisive *attempt, earlier []*attempt) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	var pending []*attempt
	defer func() {
		for _, a := range pending {
			a.close()
		}
	}()

	ended := make(chan *attempt, len(queue))
	for len(queue)+len(pending) > 0 {
		// A host that asks the user something is alive, and a second question would only get in the way.
		if len(queue) > 0 && !slices.ContainsFunc(pending, (*attempt).hasPrompted) {
			a := &attempt{candidate: queue[0]}
			a.dialer, a.err = d.newDialer(a.address, len(pending) > 0)
			queue = queue[1:]
			pending = append(pending, a)

			go func() {
				if a.err == nil {
					a.err = check(ctx, a)
				}
				ended <- a
			}()
		}

		select {
		case <-time.After(headStart):
		case a := <-ended:
			pending = slices.DeleteFunc(pending, func(other *attempt) bool { return other == a })
			if decides(a) {
				return a, earlier
			}
			a.close()
			earlier = append(earlier, a)
		}
	}
	return nil, earlier
}
