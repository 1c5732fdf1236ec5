package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/runtime/wait"
)

// wrongClock returns an offset from decades behind to after the end of the CA.
func wrongClock(rng *rand.Rand) time.Duration {
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	all := []time.Duration{-25 * year, -3 * day, -time.Hour, 2 * time.Hour, 100 * day, 12 * year}
	return all[rng.IntN(len(all))]
}

// disturb steps clocks and hangs hosts, on top of what harm does. Neither excuses anything.
func (s *simulation) disturb(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		h := s.hosts[rng.IntN(len(s.hosts))]
		pause := time.Duration(1+rng.IntN(20000)) * time.Millisecond
		switch n := rng.IntN(10); {
		case n < 3:
			s.count("clock steps")
			h.ahead.Store(int64(wrongClock(rng)))
		case n < 5:
			h.ahead.Store(0)
		case n < 7:
			s.count("hangs")
			s.net.Hang(h.addr.Addr(), true)
		}
		sleep(ctx, pause)
		s.net.Hang(h.addr.Addr(), false)
	}

	for _, h := range s.hosts {
		h.ahead.Store(0)
	}
}

// suffer has a whole cluster meet each accident once. It must become whole again without an operator, but for the one
// command that its status asks for.
func (s *simulation) suffer(rng *rand.Rand) {
	s.calm = true
	accidents := map[string]func(*simHost, *rand.Rand) error{"revert": s.revert, "clone": s.clone, "wrong clock": s.wrongClock, "hang": s.hang}
	names := slices.Sorted(maps.Keys(accidents))

	for _, i := range rng.Perm(len(names)) {
		if s.t.Failed() {
			return
		}

		h := s.hosts[rng.IntN(len(s.hosts))]
		s.count(fmt.Sprint(names[i], " of a ", h.role()))
		err := accidents[names[i]](h, rng)
		for _, check := range []func() error{s.whole, s.kept, s.alike} {
			if err == nil {
				err = s.await(check)
			}
		}
		if err != nil {
			s.t.Errorf("%s of %s: %v\n%s", names[i], h.cfg.Name, err, s.tell())
		}
	}
}

// work lets the users of all hosts work for a while.
func (s *simulation) work(d time.Duration) {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	defer cancel()

	var users sync.WaitGroup
	for _, h := range s.hosts {
		users.Go(func() { h.use(ctx) })
	}
	users.Wait()
}

// alike wants the same store on all managers.
func (s *simulation) alike() error {
	var first string
	for i, h := range s.managers() {
		pairs, _, err := h.cluster.LocalStore.Store().Range(s.t.Context(), "", false)
		if err != nil {
			return err
		}

		var all strings.Builder
		for _, p := range pairs {
			fmt.Fprintf(&all, "%s %d %s\n", p.Key, p.Rev, p.Value)
		}
		if i == 0 {
			first = all.String()
		}
		if all.String() != first {
			return fmt.Errorf("%s has the store\n%s\n%s has\n%s", s.hosts[0].cfg.Name, first, h.cfg.Name, &all)
		}
	}
	return nil
}

// snapshot returns a copy of a running host's disk. The virtual clock stands still meanwhile, and so does the host.
func (s *simulation) snapshot(h *simHost) string {
	synctest.Wait()
	dir := memDir(s.t)
	must(s.t, os.CopyFS(dir, os.DirFS(h.cfg.Dir)))
	return dir
}

// revert takes a host, or all managers at once, back to an earlier snapshot. Users go on from the moment of the boot.
func (s *simulation) revert(h *simHost, rng *rand.Rand) error {
	victims := []*simHost{h}
	if s.size.workers > 0 && rng.IntN(4) == 0 {
		victims = s.managers()
		s.count("of the reverts, all managers instead")
	}

	var disks []string
	for _, v := range victims {
		disks = append(disks, s.snapshot(v))
	}
	networks := maps.Clone(s.networks)

	s.work(time.Duration(5+rng.IntN(15)) * time.Second)
	if s.size.encrypted {
		if err := s.hosts[0].cluster.Encryption.Update(s.t.Context(), encryption.Change{RotateKeys: true}); err != nil {
			return err
		}
	}
	pass(5 * time.Second) // what no other host has heard of, nobody can miss

	if slices.Equal(victims, s.managers()) {
		s.networks = networks
	}
	for i, v := range victims {
		s.crash(v)
		v.giveUp()
		must(s.t, errors.Join(os.RemoveAll(v.cfg.Dir), os.CopyFS(v.cfg.Dir, os.DirFS(disks[i]))))
	}

	pass(time.Duration(rng.IntN(20000)) * time.Millisecond)
	for _, v := range victims {
		must(s.t, v.boot())
	}
	s.work(10 * time.Second)

	operator := s.managers()[rng.IntN(len(s.managers()))].cluster
	halted := func() bool { f := operator.View.Status().Fork; return f != nil && f.Halted }
	err := s.await(func() error {
		if halted() {
			return nil
		}
		return errors.Join(s.whole(), s.alike())
	})
	if err != nil || !halted() {
		return err
	}

	s.count("histories chosen")
	err = operator.Recovery.Recover(s.t.Context())
	s.work(5 * time.Second)
	return err
}

// clone boots a copy of a host's disk on another machine, beside the original and then without it.
func (s *simulation) clone(h *simHost, rng *rand.Rand) error {
	addr := netip.AddrFrom4([4]byte{10, 9, 1, 1})
	c := &simHost{sim: s, index: h.index, addr: netip.AddrPortFrom(addr, ControlPort), cfg: h.cfg}
	c.cfg.Dir = s.snapshot(h)
	c.plugIn()

	s.work(time.Duration(rng.IntN(10)) * time.Second)
	must(s.t, c.boot())
	defer func() { c.end().Close() }()

	aloof := func() error {
		_, led := c.cluster.LocalStore.Leader()
		if stands := c.cluster.View.Standing(); stands == machine.Host || led || c.cluster.Encryption.Keys().Ready {
			return fmt.Errorf("the copy stands as %q; it has a leader: %v, and a tunnel: %v", stands, led, c.cluster.Encryption.Keys().Ready)
		}
		return nil
	}

	s.work(10 * time.Second)
	err := s.await(func() error {
		for _, m := range s.managers() {
			if !slices.ContainsFunc(m.cluster.View.Status().Copies, func(o clones.Clone) bool { return o.Of == h.cluster.View.Self().ID }) {
				return fmt.Errorf("%s does not name the copy", m.cfg.Name)
			}
		}
		return s.whole()
	})
	if err := errors.Join(err, aloof()); err != nil {
		return err
	}

	s.crash(h)
	defer func() { must(s.t, h.boot()) }()
	must(s.t, c.end().Close())
	must(s.t, c.boot())

	pass(clones.Grace + 10*time.Second)
	return aloof()
}

// wrongClock gives a host a wrong clock, with which it must work and which the managers must name, until it is right again.
func (s *simulation) wrongClock(h *simHost, rng *rand.Rand) error {
	h.ahead.Store(int64(wrongClock(rng)))
	if rng.IntN(2) == 0 {
		s.crash(h)
		must(s.t, h.boot())
	}

	// Beyond ten hosts, members read each other's clocks less often. The limit grows by as much as that period does.
	const askEvery, workTime = 20 * time.Second, 10 * time.Second
	limit := time.Minute + wait.Stretch(askEvery, len(s.hosts)-1) - askEvery

	named := func(want bool) error {
		s.work(workTime)
		pass(limit - workTime)

		for _, m := range s.managers() {
			faults := m.cluster.View.Status().Clocks
			names := func(f clocks.Fault) bool {
				return f.Kind != clocks.Stepped && (!want || slices.Contains(slices.Concat(f.Hosts, f.Others), h.cfg.Name))
			}
			if slices.ContainsFunc(faults, names) != want {
				return fmt.Errorf("%v after its clock was set to %v ahead, %s reports %+v", limit, time.Duration(h.ahead.Load()), m.cfg.Name, faults)
			}
		}
		return s.whole()
	}

	if err := named(true); err != nil {
		return err
	}
	h.ahead.Store(0)
	return named(false)
}

// hang has a host take nothing in for a while, as if its disk had stopped, and then all at once.
func (s *simulation) hang(h *simHost, rng *rand.Rand) error {
	s.net.Hang(h.addr.Addr(), true)
	s.work(time.Duration(5+rng.IntN(30)) * time.Second)
	s.net.Hang(h.addr.Addr(), false)
	return nil
}
