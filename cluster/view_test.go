package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/testing/memnet"
)

// TestStatusOfFormerLeader: a leader that loses its quorum reports when it stepped down, rather than that it never heard a
// leader.
func TestStatusOfFormerLeader(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now()}
		defer s.closeAll()

		for i := range 3 {
			s.add(dir, 1, i)
		}

		a := s.hosts[0]
		pass(time.Minute)
		if st := a.up().View.Status(); !st.HasLeader || st.LastLeader != a.up().View.Self().ID {
			t.Fatalf("it leads: %+v", st)
		}

		s.cutOff(a, true)
		pass(10 * time.Second)
		st := a.up().View.Status()
		if silent := time.Since(st.Since); st.HasLeader || st.LastLeader != a.up().View.Self().ID || silent < 5*time.Second || silent > 10*time.Second {
			t.Errorf("it has led, silent for %v: %+v", silent, st)
		}
	})
}
