package clocks

import (
	"os"
	"time"

	"github.com/minictl/minictl/runtime/atomicfile"
)

const (
	// maxDowntime is the longest gap since the saved time that counts as downtime, and not as a clock step.
	maxDowntime = 30 * 24 * time.Hour
	// longestDoubt is the time after which a clock step is accepted even without confirmation.
	longestDoubt = 24 * time.Hour
	saveEvery    = time.Hour
)

// memory tracks the believed time: this host's wall clock, without any steps (jumps) that are still unconfirmed. A
// value of type running is a time that advances with the monotonic clock from the moment in its field at, so no step
// moves it.
type memory struct {
	believed running
	rest     time.Duration // how far believed may lag because the daemon was off
	saved    running       // the last saved time, plus the time since
}

// recall loads the believed time from file. If the file is missing or damaged, now is believed.
func recall(file string, now time.Time) memory {
	var last time.Time
	text, err := os.ReadFile(file)
	if err != nil || last.UnmarshalText(text) != nil {
		return memory{believed: runFrom(now)}
	}
	return memory{believed: runFrom(last), rest: maxDowntime}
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

// observe adopts now as the believed time, unless the clock has made a recent, unconfirmed step. It reports whether the
// caller should save now to the file. confirmed means that the caller has evidence for now, such as a time service or
// another host's clock.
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
