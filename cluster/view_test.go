package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/testing/memnet"
)

// TestStatusOfFormerLeader: a leader that loses its quorum reports when it stepped down, rather than that it never heard a
// leader. Until it has stepped down, it does not count its time in office as silence.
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
		eventually(t, "it misses its followers", func() bool { return !a.up().LocalStore.HasLeader() })
		if silent := time.Since(a.up().View.Status().Since); !a.up().LocalStore.Leads() || silent > time.Second {
			t.Errorf("it should still be in office, and has been without a leader for %v", silent)
		}

		pass(10 * time.Second)
		st := a.up().View.Status()
		if silent := time.Since(st.Since); st.HasLeader || st.LastLeader != a.up().View.Self().ID || silent < 5*time.Second || silent > 10*time.Second {
			t.Errorf("it has led, silent for %v: %+v", silent, st)
		}
	})
}
