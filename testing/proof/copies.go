package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// volumeCopy is what the API says of a copy.
type volumeCopy struct {
	ID, Host string
	Time     time.Time
}

func (w *world) takeCopy(ctx context.Context, s step) func() error {
	return w.command(ctx, s, "volume", "copy", volume, w.other(s).Name())
}

// copy takes one copy after another until the faults have begun. A single one would be over too soon.
func (w *world) copy(ctx context.Context, s step) {
	take, until := w.takeCopy(ctx, s), w.seen.now()+latestFault
	w.disturb(ctx, s, func() (err error) {
		for more := true; more; more = err == nil && w.seen.now() < until {
			err = take()
		}
		return err
	})
}

// someCopy returns a copy on the step's other host that is newer than the last restore. An earlier step may have taken it,
// among faults.
func (w *world) someCopy(ctx context.Context, s step) (found volumeCopy) {
	look := func() error {
		all := ask[struct{ Copies []volumeCopy }](ctx, w.hosts[s.host], "/copies?volume="+volume).Copies
		i := slices.IndexFunc(all, func(c volumeCopy) bool { return c.Host == w.other(s).Name() && c.Time.After(w.restored) })
		if i < 0 {
			return fmt.Errorf("%s keeps no new copy of %s", w.other(s).Name(), volume)
		}
		found = all[i]
		return nil
	}

	if look() != nil {
		w.insist(ctx, w.takeCopy(ctx, s))
		w.insist(ctx, look)
		w.settle(ctx)
	}
	return found
}

// restore goes back to a copy while the database runs.
func (w *world) restore(ctx context.Context, s step) { w.restoreCopy(ctx, s, w.someCopy(ctx, s)) }

func (w *world) restoreCopy(ctx context.Context, s step, c volumeCopy) {
	restore := w.command(ctx, s, "volume", "restore", volume, "--from", c.Host, "--at", c.ID, "--force")
	w.disturb(ctx, s, func() error {
		defer func() { w.restored = time.Now() }() // the faults may last longer, and excuse no row
		return restore()
	})

	w.seen.record(func(h *history.History, _ time.Duration) {
		h.Restores = append(h.Restores, history.Restore{Copied: c.Time.Sub(w.seen.began), Ended: w.restored.Sub(w.seen.began)})
	})
}

// loseData gives up the data's host, and restores a copy. Then a new machine takes its place, or it returns after all.
func (w *world) loseData(ctx context.Context, s step) {
	c, lost, heir, forGood := w.someCopy(ctx, s), w.data, w.other(s), s.choice < 2
	if w.hosts[s.host] == lost {
		s.host = (s.host + 1) % hostCount
	}

	w.cutPower(lost)
	lost.givenUp.Store(true)
	resume := w.seen.visitor.Avoid(lost.Host)
	defer resume()
	w.settle(ctx)

	if forGood {
		w.insist(ctx, w.command(ctx, s, "node", "rm", "--force", lost.Name()))
	}
	w.clear(ctx, heir)
	w.data = heir
	w.restoreCopy(ctx, s, c)
	w.settle(ctx)

	if forGood {
		w.replace(ctx, lost)
	} else {
		w.supersede(ctx, lost)
	}
	lost.givenUp.Store(false)
}

// replace puts a new machine in a host's place.
func (w *world) replace(ctx context.Context, h *host) {
	maps.DeleteFunc(w.souvenirs, func(_ string, on *host) bool { return on == h })

	manager := w.managersUp()[0]
	h.Wipe()
	w.powerOn(h)
	w.furnish(ctx, h)
	w.join(ctx, h, manager)
}

// supersede brings back a host whose data was given up. Until it hears of that, it may run its old replica, as it would after
// any power cut. It must keep the data.
func (w *world) supersede(ctx context.Context, h *host) {
	w.powerOn(h)
	w.leftovers[h] = controlFile

	w.insist(ctx, func() error {
		if _, err := w.seen.rows(ctx, h); err != nil {
			return fmt.Errorf("%s does not answer via %s: %w", db, h.Name(), err)
		}
		if slices.ContainsFunc(scan([]*host{h}), func(r history.Replica) bool { return r.Service != web }) {
			return fmt.Errorf("%s still runs a replica on the superseded data", h.Name())
		}
		return nil
	})
}
