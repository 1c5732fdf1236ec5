package main

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// faultKind says how a fault begins and ends. Both work in any state of the host, since faults overlap.
type faultKind struct {
	begin, end func(*world, *host)
	least      time.Duration
}

func faultKinds() map[string]faultKind {
	return map[string]faultKind{
		"kill":       {begin: (*world).kill, end: (*world).boot},
		"long-kill":  {begin: (*world).kill, end: (*world).boot, least: 100 * time.Second}, // replicas are replaced after a minute
		"cable":      {begin: (*world).unplug, end: (*world).plug},
		"partition":  {begin: (*world).partition, end: (*world).heal},
		"power":      {begin: (*world).cutPower, end: (*world).boot},
		"reboot":     {begin: (*world).shutDown, end: (*world).boot},
		"power-all":  {begin: everywhere((*world).cutPower), end: everywhere((*world).boot)},
		"reboot-all": {begin: everywhere((*world).shutDown), end: everywhere((*world).boot)},
	}
}

func everywhere(do func(*world, *host)) func(*world, *host) {
	return func(w *world, first *host) {
		do(w, first)
		for _, h := range w.others(first) {
			do(w, h)
		}
	}
}

// disturb runs a command among the step's faults. If it fails, it is repeated once they are over, as an operator would.
func (w *world) disturb(ctx context.Context, s step, command func() error) {
	type event struct {
		at time.Duration
		do func()
	}

	done := make(chan error, 1)
	events := []event{{0, func() { go func() { done <- command() }() }}}
	for _, f := range s.faults {
		kind, h := faultKinds()[f.kind], w.victim(ctx, s, f.victim)
		events = append(events,
			event{f.after, func() { w.logf("  %s of %s begins", f.kind, h.Name()); kind.begin(w, h) }},
			event{f.after + f.lasts, func() { w.logf("  %s of %s ends", f.kind, h.Name()); kind.end(w, h) }})
	}
	slices.SortStableFunc(events, func(a, b event) int { return cmp.Compare(a.at, b.at) })

	last := events[0].at
	for _, e := range events {
		pause(ctx, e.at-last)
		e.do()
		last = e.at
	}

	if err := <-done; err != nil {
		w.logf("  %v", err)
		w.insist(ctx, command)
	}
}

func (w *world) victim(ctx context.Context, s step, v victim) *host {
	switch v {
	case dataHost:
		return w.data
	case otherHost:
		return w.other(s)
	case leaderHost:
		if i := slices.IndexFunc(w.hosts, func(h *host) bool { return h.leads(ctx) }); i >= 0 {
			return w.hosts[i]
		}
	}
	return w.hosts[s.host]
}

func (w *world) kill(h *host) {
	if h.Running() != nil {
		h.KillDaemon()
	}
}

func (w *world) cutPower(h *host) { h.Halt() }

func (w *world) shutDown(h *host) {
	if h.up() {
		w.must(h.minictl(context.Background(), "daemon", "--halt"))
		h.sync()
		h.Halt()
	}
}

func (w *world) boot(h *host) {
	if !h.givenUp.Load() {
		w.powerOn(h)
	}
}

func (w *world) powerOn(h *host) {
	if !h.up() {
		h.Boot()
		h.unplugged.Store(false)
		if h.onBoot != nil {
			h.onBoot()
		}
	}
	if h.Running() == nil {
		h.RestartDaemon()
	}
}

func (w *world) unplug(h *host) {
	if h.up() {
		h.unplugged.Store(true)
		w.lab.Unplug(h.Host)
	}
}

func (w *world) plug(h *host) {
	if h.up() {
		w.lab.Plug(h.Host)
		h.unplugged.Store(false)
	}
}

// partition parts a host from the others. Clients still reach both sides.
func (w *world) partition(h *host) {
	for _, other := range w.others(h) {
		w.lab.Partition(h.Host, other.Host)
	}
}

func (w *world) heal(h *host) {
	for _, other := range w.others(h) {
		w.lab.Heal(h.Host, other.Host)
	}
}
