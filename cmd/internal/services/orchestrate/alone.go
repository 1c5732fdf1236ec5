package orchestrate

import (
	"cmp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// mustStopFirst reports whether the single replica of a compose service has to end before its successor starts, in an update or a
// move. A scheduler or a bot must never run twice, and no request is lost by stopping a replica that cannot get any. A replica
// that has its name's address can pass it on only by stopping.
func mustStopFirst(nodes map[string]object.Node, s *object.Service, head *object.Task) bool {
	if !head.FromCompose() || !volumebinding.Single(&s.Spec) || soleWriter(nodes, s, head) { // a sole writer has rules of its own
		return false
	}

	if wantsNamesAddress(nodes, s, head) {
		return true
	}

	// A rollback may return to a spec from before the label.
	leavesOrderOpen := cmp.Or(s.Spec.Labels[api.LabelDefaultOrder], head.Labels[api.LabelDefaultOrder]) == "true"
	// A replica that is not ready has not shown whether it listens, and no request depends on it yet.
	getsNoRequests := !isDeclaredServer(head) && (head.Status.Portless || !running(head))
	return getsNoRequests && (leavesOrderOpen || stopFirst(s))
}
