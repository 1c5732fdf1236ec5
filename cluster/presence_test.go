package cluster

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/testing/memnet"
)

// TestDaemonAway: a host's records stay while only its daemon is down, even if the observer restarts. A silent host's
// records go after about five seconds and the failover delay, and return with its kernel if its daemon was away before.
func TestDaemonAway(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now()}
		defer s.closeAll()

		for i := range 3 {
			s.add(dir, 1, i)
		}

		a, b := s.hosts[0], s.hosts[1]
		id := b.up().View.Self().ID
		soon, cancel := context.WithTimeout(t.Context(), time.Hour) // of the bubble
		defer cancel()

		if missing, err := b.up().Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil || missing != nil {
			t.Fatal(missing, err)
		}

		shows := func(what string, alive bool) {
			t.Helper()
			synctest.Wait() // or the state may change between two looks
			got := a.up().Endpoints.Records("n")
			if is := len(got) == 1 && got[0].Alive; is != alive {
				t.Errorf("%s: %+v", what, got)
			}
			heard := slices.ContainsFunc(a.up().Peers.Live(), func(n Node) bool { return n.ID == id })
			if is := StateOf(a.up().View.Members(), string(id)); (is == DaemonDown) != (alive && !heard) {
				t.Errorf("%s: heard %v, and in state %v", what, heard, is)
			}
		}

		restart := func(h *simHost) {
			t.Helper()
			s.stop(h)
			if err := h.boot(); err != nil {
				t.Fatal(err)
			}
		}
		restart(b)
		shows("a restart", true)
		pass(10 * time.Second)
		if err := b.up().Endpoints.CaughtUp(soon); err != nil || len(b.up().Peers.Live()) != 2 {
			t.Errorf("b after its restart: %v", err)
		}

		s.stop(b)
		pass(2 * time.Minute)
		shows("its daemon is away", true)
		restart(a)
		shows("the other one restarts meanwhile", true)
		pass(2 * liveness.GossipGrace)
		shows("soon after", true)
		pass(2 * time.Minute)
		shows("long after", true)
		hung, socket, err := b.cfg.Network.Listen(t.Context(), b.addr)
		if err != nil {
			t.Fatal(err)
		}

		go func() { // holds connections as a kernel does
			for {
				conn, err := hung.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
			}
		}()

		pass(30 * time.Second)
		shows("a daemon that hangs", true)
		if err := errors.Join(hung.Close(), socket.Close()); err != nil {
			t.Fatal(err)
		}

		const failoverDelay = 15 * time.Second
		a.up().Peers.Liveness.SetFailoverDelay(failoverDelay)
		s.cutOff(b, true)
		pass(5 * time.Second)
		s.cutOff(b, false)
		pass(2 * failoverDelay)
		shows("it was silent for less than the failover delay", true)
		if got := a.up().Endpoints.Records("n"); len(got) != 1 || !got[0].Awaited || !got[0].Unattended {
			t.Errorf("it may have rebooted, but its records are no last resort: %+v", got)
		}

		s.cutOff(b, true)
		pass(2 * failoverDelay)
		shows("it was silent for longer", false)
		s.cutOff(b, false)
		pass(5 * time.Second)
		shows("its kernel answers again", true)

		a.up().Peers.Liveness.SetFailoverDelay(0)
		s.cutOff(b, true)
		pass(5 * time.Second)
		shows("it went down", false)
		restart(a)
		s.cutOff(b, false)
		pass(10 * time.Second)
		shows("a restart does not bring it back", false)
		if err := b.boot(); err != nil {
			t.Fatal(err)
		}

		pass(10 * time.Second)
		shows("it is back", true)

		s.cutOff(b, true)
		pass(5500 * time.Millisecond) // up to three of gossip's intervals until its turn, five until it is given up, and two probes
		shows("the host is silent", false)
		restart(a)
		pass(time.Second)
		shows("the host is silent, and who looks restarts", false)
		s.cutOff(b, false)
		pass(10 * time.Second)
		shows("it is heard again", true)

		s.stop(a)
		s.cutOff(b, true)
		if err := a.boot(); err != nil {
			t.Fatal(err)
		}
		shows("a starts: it was there a moment ago", true)
		pass(5 * time.Second)
		shows("it is not there any more", false)

		s.stop(a)
		s.cutOff(b, false)
		if err := os.WriteFile(statedir.Dir(a.cfg.Dir).RemoteRecords(), []byte("[{"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := a.boot(); err != nil {
			t.Fatal(err)
		}
		if err := a.up().Endpoints.CaughtUp(soon); err != nil {
			t.Error(err)
		}
		shows("the file was damaged", true)

		s.stop(b)
		pass(time.Minute)
		s.stop(a)
		if err := errors.Join(b.boot(), a.boot()); err != nil {
			t.Fatal(err)
		}
		if err := a.up().Endpoints.CaughtUp(soon); err != nil {
			t.Error(err)
		}
		shows("both boot at once", true)
	})
}

// TestDeadBeforeJoining: a joining host fetches a dead member's records, and gossip never reports that member. The
// records must be suspended until it returns, and an event from an earlier session must not restore them.
func TestDeadBeforeJoining(t *testing.T) {
	dir := memDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{t: t, net: memnet.New(), began: time.Now(), did: map[string]int{}}
		defer s.closeAll()

		s.addVoters(dir, 3)
		dies := s.hosts[2]
		if missing, err := dies.up().Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil || missing != nil {
			t.Fatal(missing, err)
		}

		s.cutOff(dies, true)
		pass(10 * time.Second)
		s.add(dir, 1, 3)
		d := s.hosts[3]
		s.cutOff(dies, true) // from d, too

		shows := func(what string, alive bool) {
			t.Helper()
			got := d.up().Endpoints.Records("n")
			if is := len(got) == 1 && got[0].Alive; is != alive {
				t.Errorf("%s: %+v", what, got)
			}
		}

		pass(5 * time.Second)
		shows("the newcomer", false)
		d.up().Endpoints.StateChanged(liveness.Change{ID: dies.up().View.Self().ID, Now: Up})
		synctest.Wait()
		shows("heard by an earlier session", false)
		s.cutOff(dies, false)
		pass(time.Minute)
		shows("it is back", true)
	})
}

// TestFasterThanTheSession: a member is heard before this host's session is complete.
func TestFasterThanTheSession(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil || missing != nil {
			t.Fatal(missing, err)
		}

		s := b.Peers.SetSession(nil)

		b.Peers.Liveness.MarkAbsentDown()
		b.Peers.Liveness.Answered(a.id())

		// Wait until the event is handled. One signal may be buffered, and another may come from a batch in progress.
		for range 3 {
			b.Endpoints.NotifyMembers()
			<-b.members
		}

		b.Peers.SetSession(s)
		eventually(t, "a's records are shown", func() bool { r := b.Endpoints.Records("n"); return len(r) == 1 && r[0].Alive })
	})
}

// stop ends a daemon in good order, on a host that lives on.
func (s *simulation) stop(h *simHost) {
	s.t.Helper()
	h.mu.Lock()
	c := h.cluster
	h.cluster = nil
	h.mu.Unlock()
	if err := c.Close(); err != nil {
		s.t.Errorf("close %s: %v", h.cfg.Name, err)
	}
}

// pass lets the bubble's time go on.
func pass(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // of the bubble
	synctest.Wait()
}
