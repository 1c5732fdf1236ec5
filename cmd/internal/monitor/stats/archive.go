package stats

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The two ring files take at most 48 MB together. Minutes are kept for 25 hours, so that a day's chart needs no
// half-hour samples.
const (
	minutesKept    = 25 * 60
	minuteSlotSize = 24 << 10

	halfHour         minute = 30
	halfHoursKept           = int64(api.StatsKept/time.Minute) / int64(halfHour)
	halfHourSlotSize        = 32 << 10
)

// Archive stores the whole cluster's samples: by the minute for a day, and by the half hour for a week.
type Archive struct {
	dir string
	mu  sync.Mutex // also lets only one query at a time take processor time and memory
}

// NewArchive returns the archive in a directory, which is created when it is first used.
func NewArchive(dir string) *Archive { return &Archive{dir: dir} }

// rings are an Archive's open files. Each is a ring buffer with one fixed-size slot per period.
type rings struct{ minutes, halfHours ring }

// use locks the archive, opens its files, and calls work with them.
func (a *Archive) use(work func(rings) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return err
	}

	minutes, err := os.OpenFile(filepath.Join(a.dir, "minutes.v1"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer minutes.Close()
	halfHours, err := os.OpenFile(filepath.Join(a.dir, "half-hours.v1"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer halfHours.Close()

	return work(rings{
		minutes:   ring{file: minutes, period: 1, slots: minutesKept, slotSize: minuteSlotSize},
		halfHours: ring{file: halfHours, period: halfHour, slots: halfHoursKept, slotSize: halfHourSlotSize},
	})
}

// erase deletes the archive. It is called on workers, which may have been managers before.
func (a *Archive) erase() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return os.RemoveAll(a.dir)
}

// add merges the hosts' encoded frames (sets of samples) into one minute's slot. byHost is keyed by host name. A host
// that the slot already includes is skipped, because minutes are fetched again after a restart.
func (a *Archive) add(at minute, byHost map[string][]byte) error {
	return a.use(func(r rings) error {
		sum := frame{}
		// recorded counts the slot's minutes in which an HTTP proxy has reported. The routes' means are divided by it.
		var recorded uint64
		addHost := func(s *sample) {
			sum.of(s.subject).addHost(s)
			if s.kind == api.StatsRoute {
				recorded = 1
			}
		}
		stored, exists := r.minutes.read(at)
		decode(stored.frame, addHost)

		hasNewHost := false
		for host, encoded := range byHost {
			if sum[subject{api.StatsHost, host}] == nil {
				decode(encoded, addHost)
				hasNewHost = true
			}
		}
		if !hasNewHost {
			return nil
		}

		// If the write will overwrite an old minute, save that minute's half hour first.
		var thinErr error
		if overwritten := minute(r.minutes.header(at).Start); !exists && overwritten > 0 {
			thinErr = r.thin(overwritten - overwritten%halfHour)
		}
		return errors.Join(thinErr, r.minutes.write(at, recorded, sum))
	})
}

// forgetFuture empties the next minutes, which have samples if the clock was set back.
func (a *Archive) forgetFuture(now minute) error {
	// forgetFuture runs after each collection, so it must cover the minutes until the next. That interval grows with
	// the cluster, from one minute for ten hosts to ten minutes for a hundred.
	const longestInterval = 10
	return a.use(func(r rings) (err error) {
		for at := now + 1; at <= now+longestInterval; at++ {
			if stored, _ := r.minutes.read(at); len(stored.frame) > 0 {
				err = errors.Join(err, r.minutes.write(at, 0, frame{}))
			}
		}
		return err
	})
}

// thin downsamples 30 minutes into one half-hour slot. It must run before the first of these minutes is overwritten.
func (r rings) thin(start minute) error {
	if _, isDone := r.halfHours.read(start); isDone {
		return nil
	}

	sum := frame{}
	var recorded uint64
	r.scan(start, start+halfHour, func(stored slot) {
		recorded += stored.recorded
		decode(stored.frame, func(s *sample) { sum.of(s.subject).addLater(s) })
	})
	return r.halfHours.write(start, recorded, sum)
}

// scan visits the slots that begin in a period, the oldest first. Where a half-hour slot exists, it is visited in place
// of its minutes.
func (r rings) scan(from, to minute, visit func(slot)) {
	for at := from; at < to; at++ {
		if at%halfHour == 0 {
			if stored, exists := r.halfHours.read(at); exists {
				visit(stored)
				at += halfHour - 1
				continue
			}
		}
		if stored, exists := r.minutes.read(at); exists {
			visit(stored)
		}
	}
}
