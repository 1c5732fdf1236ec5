package cluster

import (
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/testing/memnet"
)

// A leaving host whose successor has left first is the leader again. It must keep the store for the members that are down.
func TestLeaderDoesNotConfirmItsOwnLeave(t *testing.T) {
	dir := memDir(t)
	bubble(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now()}
		defer s.closeAll()
		s.add(dir, 1, 0)
		s.add(dir, 1, 1)

		c := s.hosts[0].up()
		s.crash(s.hosts[1])
		eventually(t, "the other is down", func() bool { return len(c.Peers.Live()) == 0 })

		if err := c.Membership.askForget(t.Context(), c.Peers.Client(), c.View.Self().ID); !errdefs.IsUnavailable(err) {
			t.Errorf("asked to be forgotten: %v", err)
		}
	})
}
