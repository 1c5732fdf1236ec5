package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// The accidents of rented servers.
const (
	opRevert = "revert"      // to a snapshot of the disk
	opClone  = "clone"       // another machine boots from such a snapshot
	opClock  = "wrong clock" // in a round it stays wrong until the healing
	opHang   = "hung mount"
)

// The accidents that last until the visitor has judged the outage.
const (
	opBreakSite  = "broken site" // it answers 500
	opFreezeSite = "frozen site"
	opLeaderOff  = "leader off"
	opLedgerOff  = "ledger off"
)

var accidentOps = []string{opRevert, opClone, opClock, opHang, opBreakSite, opFreezeSite, opLeaderOff, opLedgerOff}

// wrongClocks are in hours: from a board without a battery to a date after the CA's end.
var wrongClocks = []int{-50 * year, -3 * 24, -1, 2, 100 * 24, 12 * year}

const year = 365 * 24

// accident is one fault of a whole cluster, with its own checks. Users play the rounds meanwhile.
type accident struct {
	step
	reboot bool // with the wrong clock; or, with a hung mount, restart the daemon
	other  int  // the host whose history is kept, if that has to be chosen
	rounds [4]round
}

// planAccidents ends each episode with an accident, and steps clocks in some of its rounds. Like planRoles, it leaves the
// seed's other steps as they are.
func planAccidents(episodes []episode, seed uint64, hosts int, ops []string) {
	if len(ops) == 0 {
		return
	}

	p := &planner{rng: rand.New(rand.NewPCG(seed, 0x6163636964)), hosts: hosts}
	pick := func(op string) step {
		return step{op: op, host: p.rng.IntN(hosts), arg: wrongClocks[p.rng.IntN(len(wrongClocks))]}
	}

	order := p.rng.Perm(len(ops))
	for i, e := range episodes {
		for j, r := range e.rounds {
			if r.fault == nil && slices.Contains(ops, opClock) && p.rng.IntN(5) == 0 {
				e.rounds[j].fault = new(pick(opClock))
			}
		}

		a := &accident{step: pick(ops[order[i%len(ops)]]), reboot: p.rng.IntN(2) == 0, other: p.rng.IntN(hosts)}
		for j := range a.rounds {
			a.rounds[j].users = p.round(0).users
		}
		episodes[i].accident = a
	}
}

// suffer plays an accident, and leaves the cluster ready to settle.
func (w *world) suffer(ctx context.Context, a accident) {
	w.countAccident(a.step)
	play := map[string]func(context.Context, accident) error{
		opRevert: w.revert, opClone: w.clone, opClock: w.wrongClock, opHang: w.hang,
		opBreakSite: w.breakSite, opFreezeSite: w.freezeSite, opLeaderOff: w.leaderOff, opLedgerOff: w.ledgerOff,
	}
	if err := play[a.op](ctx, a); err != nil {
		w.violate("%s: %w", a.step, err)
	}
}

func (w *world) countAccident(s step) {
	how := "plain"
	if w.encrypted {
		how = "encrypted"
	}
	w.count.add(&w.count.calls, fmt.Sprintf("%s, %s, %s", s.op, w.roles.of(s.host), how))
}

// setClock sets a host's clock to so many hours ahead.
func (w *world) setClock(host, hours int) { w.hosts[host].SetClock(time.Duration(hours) * time.Hour) }

// wrongClock checks that the cluster works with a wrong clock and says so, and that this ends without a command.
func (w *world) wrongClock(ctx context.Context, a accident) error {
	if a.reboot {
		w.cut(a.host)
	}
	w.setClock(a.host, a.arg)
	w.boot(a.host)
	w.play(ctx, a.rounds[:2])

	for _, i := range append(w.roles.managers(), a.host) {
		if err := w.awaitFinding(ctx, i, "clock", true); err != nil {
			return err
		}
	}
	if err := w.awaitDoctor(ctx, a.host, "clock"); err != nil {
		return err
	}

	w.setClock(a.host, 0)
	w.play(ctx, a.rounds[2:])
	for i := range w.hosts {
		if err := w.awaitFinding(ctx, i, "clock", false); err != nil {
			return err
		}
	}
	return nil
}

// finding is a problem in a host's status, or in its doctor's report.
type finding struct{ Code, Severity, Cause string }

func hasError(findings []finding, kind string) bool {
	return slices.ContainsFunc(findings, func(f finding) bool { return f.Code == kind && f.Severity != "note" })
}

// awaitFinding waits until a host's status has a problem of that kind, or has none.
func (w *world) awaitFinding(ctx context.Context, host int, kind string, want bool) error {
	return w.eventually(ctx, w.patience, func() error {
		s, err := w.daemons[host].status(ctx)
		if err == nil && hasError(s.Findings, kind) != want {
			return fmt.Errorf("host%d should report %q: %v, and reports %+v", host+1, kind, want, s.Findings)
		}
		return err
	})
}

// awaitDoctor waits until a host's doctor finds a problem of that kind.
func (w *world) awaitDoctor(ctx context.Context, host int, kind string) error {
	return w.eventually(ctx, w.patience, func() error {
		var report struct{ Findings []finding }
		err := w.daemons[host].call(ctx, "POST", "/cluster/doctor", struct{}{}, &report)
		if err == nil && !hasError(report.Findings, kind) {
			return fmt.Errorf("host%d's doctor should find %q, and finds %+v", host+1, kind, report.Findings)
		}
		return err
	})
}

// errViolated ends an accident whose checks have reported the reason.
var errViolated = errors.New("given up")
