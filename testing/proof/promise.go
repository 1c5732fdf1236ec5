package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// A status without a risk promises that the data can come back. This file checks that promise after each step.

// copySchedule is the volume's x-copies, as the API shows it.
type copySchedule struct {
	Every time.Duration // 0 if there is no schedule
	Keep  int
	To    string

	Default bool // the file has none
}

// copyStatus is an entry of /copies/status.
type copyStatus struct {
	Volume, Host  string
	Schedule      copySchedule
	Risk, Failure string
}

// checkPromise gets the data back as soon as the status says that it can. The command has a single attempt.
func (w *world) checkPromise(ctx context.Context, s step) {
	promised := w.awaitPromise(ctx, s)
	if s.restores {
		promised.laterRow = w.insertRow(ctx)
		w.restorePromised(ctx, s, promised)
		w.settle(ctx)
	} else {
		archive, err := w.hosts[s.host].output(ctx, "", "volume", "export", "--copy", volume)
		w.must(brokenPromise(err))
		w.readExport(ctx, promised, archive)
	}
	w.insist(ctx, func() error { return w.checkManualCopies(ctx, s) })
}

func brokenPromise(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: it shows no risk for %s, but %w", history.ErrStatus, volume, err)
}

// copyStatus returns the status of the volume, or an error if that lacks the file's schedule.
func (w *world) copyStatus(ctx context.Context, s step) (copyStatus, error) {
	all := ask[[]copyStatus](ctx, w.hosts[s.host], "/copies/status")
	for _, status := range all {
		if status.Schedule.Default {
			status.Schedule = copySchedule{}
		}
		if status.Volume == volume && status.Host == w.data.Name() && status.Schedule == w.copies {
			return status, nil
		}
	}
	return copyStatus{}, fmt.Errorf("the status of copies is %+v, want %s on %s with %+v", all, volume, w.data.Name(), w.copies)
}

// awaitPromise waits until the status shows no risk, and returns the newest copy on another host.
func (w *world) awaitPromise(ctx context.Context, s step) (promised volumeCopy) {
	w.insist(ctx, func() error {
		status, err := w.copyStatus(ctx, s)
		if err != nil {
			return err
		}
		if status.Risk != "" {
			if status.Failure != "" { // the schedule backs off for minutes, so the operator types what the status advises
				w.logf("  a scheduled copy has failed: %s", status.Failure)
				err = w.command(ctx, s, "volume", "copy", volume)()
			}
			return errors.Join(fmt.Errorf("%s is unprotected: %s", volume, status.Risk), err)
		}

		all := w.listCopies(ctx, s)
		i := slices.IndexFunc(all, func(c volumeCopy) bool { return c.Host != w.data.Name() && c.Reason != "leftover" })
		if i < 0 {
			return brokenPromise(fmt.Errorf("its copies are %+v", all))
		}
		promised = all[i]
		return nil
	})
	return promised
}

// restorePromised restores the copy that minictl chooses, which must have all rows of the promised one.
func (w *world) restorePromised(ctx context.Context, s step, promised volumeCopy) {
	out, err := w.hosts[s.host].output(ctx, "", "volume", "restore", "--force", volume)
	w.restored = time.Now()
	w.must(brokenPromise(err))
	w.logf("  %s", strings.TrimSpace(out))

	if tookNewer := !strings.Contains(out, promised.Time.UTC().Format(time.RFC3339)); tookNewer {
		promised.laterRow = 0
	}
	w.recordRestore(promised)
}

// readRows starts a server and prints its rows, once the table agrees with its index. The old server's pid may be in use here.
const readRows = `rm -f /var/lib/postgresql/data/postmaster.pid
postgres -c fsync=off >&2 &
until pg_isready -q; do kill -0 $! || exit; sleep 0.3; done
psql -U postgres -Atq -c "create extension amcheck; select bt_index_check('orders_pkey', true); select n from orders order by n"`

// readExport starts a server on an exported copy, outside the cluster, and judges its rows.
func (w *world) readExport(ctx context.Context, c volumeCopy, archive string) {
	w.must(w.outside.pipe(ctx, archive, "volume", "import", volume))
	out, err := w.outside.output(ctx, "", "run", "--rm", "--network", "none", "--env", "POSTGRES_PASSWORD=unused",
		"--volume", volume+":/var/lib/postgresql", "postgres", "sh", "-c", readRows)
	w.must(err)
	w.must(w.outside.minictl(ctx, "volume", "rm", volume))

	rows := []int64{}
	for field := range strings.FieldsSeq(out) {
		row, err := strconv.ParseInt(field, 10, 64)
		w.must(err)
		rows = append(rows, row)
	}

	w.seen.record(func(h *history.History, now time.Duration) {
		h.Exports = append(h.Exports, history.Export{At: now, Copied: c.Time.Sub(w.seen.began), Rows: rows})
	})
	w.judge()
	w.logf("  an export has %d rows", len(rows))
}

// checkManualCopies notes the copies that were taken by hand, and returns an error if an earlier one is gone.
func (w *world) checkManualCopies(ctx context.Context, s step) error {
	missing := maps.Clone(w.manualCopies)
	for _, c := range w.listCopies(ctx, s) {
		delete(missing, c.ID)
		if c.isManual() {
			w.manualCopies[c.ID] = c.Host
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("%w: the manual copies %v", history.ErrDestroyed, missing)
	}
	return nil
}

// forgetCopies notes that the operator has given up a host's copies.
func (w *world) forgetCopies(h *host) {
	maps.DeleteFunc(w.manualCopies, func(_, keeper string) bool { return keeper == h.Name() })
}
