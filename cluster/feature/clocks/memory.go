package clocks

import (
	"os"
	"time"

	"github.com/minictl/minictl/cluster/store/atomicfile"
)

const (
	// longestRest is how long a host may have been off without a doubt of its clock.
	longestRest = 30 * 24 * time.Hour
	// longestDoubt is how long a clock must keep its new time to be believed, if nothing confirms that.
	longestDoubt = 24 * time.Hour
	saveEvery    = time.Hour
)

// memory is the time that this host believes: its wall clock's, but for steps that nothing has confirmed.
type memory struct {
	believed running
	rest     time.Duration // how far that may lag, since the daemon was off
	saved    running       // what the file would say if it ran on
}

// recall returns the memory of a daemon that starts at now. A missing or damaged file raises no doubt.
func recall(file string, now time.Time) memory {
	var last time.Time
	text, err := os.ReadFile(file)
	if err != nil || last.UnmarshalText(text) != nil {
		return memory{believed: runFrom(now)}
	}
	return memory{believed: runFrom(last), rest: longestRest}
}

func remember(file string, t time.Time) error {
	return atomicfile.Write(file, []byte(t.UTC().Format(time.RFC3339)))
}

// step returns how far the wall clock is ahead of the believed time, or 0 if they agree.
func (m *memory) step(now time.Time) time.Duration {
	if ahead := now.Sub(m.believed.now()); ahead < -Tolerance || ahead > Tolerance+m.rest {
		return ahead
	}
	return 0
}

// observe believes the wall clock unless it is in doubt, and reports whether now is to be saved.
func (m *memory) observe(now time.Time, confirmed bool) (save bool) {
	if m.step(now) != 0 && !confirmed && time.Since(m.believed.at) < longestDoubt {
		return false
	}

	m.believed, m.rest = runFrom(now), 0
	if save = time.Since(m.saved.at) >= saveEvery || !agree(now, m.saved.now()); save {
		m.saved = m.believed
	}
	return save
}
