package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// volumeCopy is what the API says of a copy.
type volumeCopy struct {
	ID, Host string
	Time     time.Time
	Reason   string

	laterRow int64 // was inserted after the copy was seen, or 0
}

func (c volumeCopy) isManual() bool { return c.Reason == "manual" }

func (w *world) listCopies(ctx context.Context, s step) []volumeCopy {
	return ask[struct{ Copies []volumeCopy }](ctx, w.hosts[s.host], "/copies?volume="+volume).Copies
}

// insertRow returns a new row that the database has acknowledged.
func (w *world) insertRow(ctx context.Context) (row int64) {
	w.insist(ctx, func() error {
		a, ok := w.seen.request(ctx, db, w.data)
		if !ok {
			return fmt.Errorf("%s takes no row", db)
		}
		row = a.Row
		return nil
	})
	return row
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

// someCopy returns a manual copy on the step's other host that is newer than the last restore. An earlier step may have taken it,
// among faults.
func (w *world) someCopy(ctx context.Context, s step) (found volumeCopy) {
	look := func() error {
		all := w.listCopies(ctx, s)
		i := slices.IndexFunc(all, func(c volumeCopy) bool {
			return c.isManual() && c.Host == w.other(s).Name() && c.Time.After(w.restored)
		})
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
	found.laterRow = w.insertRow(ctx)
	return found
}

// restore goes back to a copy while the database runs.
func (w *world) restore(ctx context.Context, s step) { w.restoreCopy(ctx, s, w.someCopy(ctx, s)) }

func (w *world) restoreCopy(ctx context.Context, s step, c volumeCopy, flags ...string) {
	args := append([]string{"volume", "restore", volume, "--from", c.Host, "--at", c.ID, "--force"}, flags...)
	w.disturbRestore(ctx, s, c, w.command(ctx, s, args...))
}

// disturbRestore is disturb for a command that goes back to a copy.
func (w *world) disturbRestore(ctx context.Context, s step, c volumeCopy, restore func() error) {
	isRepeat := false
	w.disturb(ctx, s, func() error {
		if isRepeat {
			if err := w.seesDataHostUp(ctx, s); err != nil {
				return err
			}
		}
		isRepeat = true

		defer func() { w.restored = time.Now() }() // the faults may last longer, and excuse no row
		return restore()
	})
	w.recordRestore(c)
}

// seesDataHostUp returns an error while the operator's host takes the data's host for down, so that a restore would go to another.
func (w *world) seesDataHostUp(ctx context.Context, s step) error {
	state, err := w.hosts[s.host].output(ctx, "", "node", "inspect", "-f", "{{.Status.State}}", w.data.Name())
	if state = strings.TrimSpace(state); err == nil && state != "ready" {
		return fmt.Errorf("%s is %s", w.data.Name(), state)
	}
	return err
}

func (w *world) recordRestore(c volumeCopy) {
	w.seen.record(func(h *history.History, _ time.Duration) {
		h.Restores = append(h.Restores, history.Restore{Copied: c.Time.Sub(w.seen.began), Ended: w.restored.Sub(w.seen.began), Undone: c.laterRow})
	})
}

// loseData gives up the data's host, and restores a copy. Then a new machine takes its place, or it returns after all.
func (w *world) loseData(ctx context.Context, s step) {
	c, lost, heir, forGood := w.someCopy(ctx, s), w.data, w.other(s), s.choice < 2
	s = w.awayFrom(s, lost)

	w.cutPower(lost)
	resume := w.giveUp(lost)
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
}

// loseUnprepared is like loseData, but relies on the status: nobody takes a copy beforehand, or chooses one.
func (w *world) loseUnprepared(ctx context.Context, s step) {
	lost := w.data
	s = w.awayFrom(s, lost)
	promised := w.awaitPromise(ctx, s)
	promised.laterRow = w.insertRow(ctx)

	w.cutPower(lost)
	resume := w.giveUp(lost)
	defer resume()
	w.settle(ctx)

	w.restorePromised(ctx, s, promised)
	w.insist(ctx, w.locateServer)
	delete(w.leftovers, w.data)
	w.settle(ctx)

	w.disturb(ctx, s, func() error { return nil })
	w.supersede(ctx, lost)
}

// locateServer notes where minictl has chosen to restore the data.
func (w *world) locateServer() error {
	for _, r := range scan(w.hosts) {
		if r.Service == db {
			w.data = w.hostNamed(r.Host)
			return nil
		}
	}
	return fmt.Errorf("%s runs nowhere", db)
}

// removeCopies removes all copies. The schedule must then take one, without waiting for its interval.
func (w *world) removeCopies(ctx context.Context, s step) {
	clear(w.manualCopies)
	maps.DeleteFunc(w.leftovers, func(_ *host, file string) bool { return file != decoyFile }) // they count as copies
	w.must(w.command(ctx, s, "volume", "copies", "rm", "--force", volume)())
	w.disturb(ctx, s, func() error { return nil })
}

// reflinks mostly gives the volume a file system of its own, which it keeps through the later steps, and sometimes takes that away.
func (w *world) reflinks(ctx context.Context, s step) {
	verb := "enable"
	if s.choice == 0 {
		verb = "disable"
	}
	w.disturb(ctx, s, w.command(ctx, s, "volume", "reflinks", verb, volume))
}

// export exports a copy among faults. The command may fail, but not succeed with a part of the data.
func (w *world) export(ctx context.Context, s step) {
	c := w.someCopy(ctx, s)
	var archive string
	w.disturb(ctx, s, func() (err error) {
		archive, err = w.hosts[s.host].output(ctx, "", "volume", "export", "--copy", "--at", c.ID, volume)
		return err
	})
	w.readExport(ctx, c, archive)
}

// replace puts a new machine in a host's place.
func (w *world) replace(ctx context.Context, h *host) {
	maps.DeleteFunc(w.souvenirs, func(_ string, on *host) bool { return on == h })
	delete(w.leftovers, h)
	w.forgetCopies(h)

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
