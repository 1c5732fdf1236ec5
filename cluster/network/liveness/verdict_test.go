package liveness

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

func TestVerdicts(t *testing.T) {
	const (
		up, busy, noDaemon, down = node.Up, node.Busy, node.DaemonDown, node.Down

		keep, drop = false, true
		minute     = 60
	)
	var (
		unlisted, listed, offline = evidence{}, evidence{listed: true}, evidence{offline: true}

		silent, refuses, other = evidence{answer: silence}, evidence{answer: kernel}, evidence{answer: stranger}
		answers, proves        = evidence{answer: daemon}, evidence{answer: member}
	)
	noLink := func(d Detour) evidence { return evidence{answer: silence, dialOut: true, Detour: d} }

	type step struct {
		second int
		evidence
		want node.State
		drop bool
	}
	for name, c := range map[string]struct {
		from  node.State
		steps []step
		final bool
	}{
		"the host dies": {up, []step{{0, unlisted, busy, keep}, {0, silent, noDaemon, keep}, {1, silent, noDaemon, drop}, {1, silent, down, keep}}, true},
		"a down host stays down until gossip lists it": {
			noDaemon, []step{{0, silent, noDaemon, keep}, {1, silent, down, keep}, {2, refuses, down, keep}, {3, listed, up, keep}}, false,
		},
		"gossip lists it again":   {up, []step{{0, unlisted, busy, keep}, {1, listed, up, keep}}, false},
		"unlisted, but verified":  {up, []step{{0, unlisted, busy, keep}, {0, proves, up, keep}, {9 * minute, proves, up, keep}}, false},
		"it is busy for a while":  {up, []step{{9 * minute, unlisted, busy, keep}, {10*minute - 1, answers, busy, keep}}, false},
		"it is busy for good":     {busy, []step{{59, answers, busy, keep}, {60, answers, noDaemon, keep}, {65, answers, down, keep}}, true},
		"a stranger has its port": {busy, []step{{1, other, noDaemon, keep}, {5, answers, noDaemon, keep}, {6, answers, down, keep}}, true},
		"its daemon stops or hangs": {
			busy, []step{{0, refuses, noDaemon, keep}, {4, refuses, noDaemon, keep}, {5, refuses, noDaemon, drop}, {9 * minute, refuses, noDaemon, keep}}, false,
		},
		"its daemon starts slowly": {noDaemon, []step{{0, refuses, noDaemon, keep}, {59, answers, noDaemon, keep}, {60, answers, down, keep}}, true},
		"a host without a daemon dies": {
			noDaemon, []step{{9, refuses, noDaemon, keep}, {10, silent, noDaemon, keep}, {11, silent, down, keep}}, true,
		},
		"a host without a daemon returns late": {
			noDaemon, []step{{0, refuses, noDaemon, keep}, {1, silent, noDaemon, keep}, {2, silent, down, keep}, {9 * minute, refuses, noDaemon, keep}}, false,
		},
		"misses count in a row":      {noDaemon, []step{{0, silent, noDaemon, keep}, {1, answers, noDaemon, keep}, {2, silent, noDaemon, keep}}, false},
		"never down without a probe": {noDaemon, []step{{9 * minute, unlisted, noDaemon, keep}}, false},
		"this host closes its port":  {up, []step{{0, offline, noDaemon, keep}, {1, silent, noDaemon, keep}}, false},
		"down, only kernel answers":  {down, []step{{0, refuses, down, keep}}, true},
		"down, but a daemon answers": {down, []step{{4, answers, down, keep}}, false},

		"no link, too early":  {noDaemon, []step{{0, noLink(Detour{}), noDaemon, keep}, {1, noLink(Detour{TooEarly: true, Tunnel: true}), noDaemon, keep}}, false},
		"no link, it hung up": {noDaemon, []step{{0, noLink(Detour{HungUp: true}), noDaemon, keep}, {9, noLink(Detour{HungUp: true}), noDaemon, keep}}, false},
		"no link, pings pass": {noDaemon, []step{{0, noLink(Detour{}), noDaemon, keep}, {9, noLink(Detour{Tunnel: true, Pong: true}), noDaemon, keep}}, false},
		"no link, pings fail": {noDaemon, []step{{0, noLink(Detour{}), noDaemon, keep}, {1, noLink(Detour{Tunnel: true, HungUp: true}), down, keep}}, true},
		"no link, no tunnel":  {noDaemon, []step{{0, noLink(Detour{}), noDaemon, keep}, {1, noLink(Detour{}), down, keep}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			v := verdict{state: c.from, since: time.Unix(0, 0)}
			for i, s := range c.steps {
				if v = v.next(s.evidence, time.Unix(int64(s.second), 0)); v.state != s.want || v.drop != s.drop {
					t.Fatalf("step %d: %+v", i, v)
				}
			}

			if v.final != c.final {
				t.Errorf("at the end: %+v", v)
			}
		})
	}
}

func TestSilentMemberIsAwaitedForTheFailoverDelay(t *testing.T) {
	const delay = 15 * time.Second
	start := time.Now()
	v := verdict{state: node.Up}
	for range 3 {
		v = v.next(evidence{answer: silence, failoverDelay: delay}, start)
	}

	for waited, want := range map[time.Duration]bool{0: true, delay - 1: true, delay: false} {
		if got := v.next(evidence{failoverDelay: delay}, start.Add(waited)); got.state != node.Down || got.awaited != want {
			t.Errorf("after %v: %+v", waited, got)
		}
	}
	if back := v.next(evidence{listed: true, failoverDelay: delay}, start); back.awaited {
		t.Error("a member that has returned is awaited")
	}
}

func TestAnswerDuringTheFailoverDelay(t *testing.T) {
	const delay = 15 * time.Second
	noLink := func(d Detour) evidence { return evidence{answer: silence, dialOut: true, Detour: d} }
	for name, c := range map[string]struct {
		after time.Duration
		evidence
		state   node.State
		awaited bool
	}{
		"its kernel":                    {delay - 1, evidence{answer: kernel}, node.DaemonDown, false},
		"its tunnel":                    {delay - 1, noLink(Detour{Tunnel: true, Pong: true}), node.DaemonDown, false},
		"no proof of either":            {delay - 1, noLink(Detour{TooEarly: true}), node.Down, true},
		"a daemon, before gossip":       {delay, evidence{answer: daemon}, node.Down, true},
		"a daemon that is not a member": {delay + GossipGrace, evidence{answer: daemon}, node.Down, false},
	} {
		v := verdict{state: node.Down, final: true, awaited: true, since: time.Now()}
		c.failoverDelay = delay
		if got := v.next(c.evidence, v.since.Add(c.after)); got.state != c.state || got.awaited != c.awaited {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
