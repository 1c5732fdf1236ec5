package survey

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/doctor"
)

// Unasked, a host looks around now and then, and soon again when something is wrong.
const (
	lookEvery = 3 * time.Minute
	lookAgain = 20 * time.Second
)

// tellWait bounds how long the other hosts are asked what they have found.
const tellWait = 300 * time.Millisecond

// Run looks around until ctx ends, and tells the log once of what is wrong, and once when it is over.
func (s *Survey) Run(ctx context.Context) {
	wait := lookAgain
	for {
		select {
		case <-time.After(wait/2 + rand.N(wait)): // hosts that start together do not look together
		case <-ctx.Done():
			return
		}
		wait = lookEvery
		if _, err := s.Own(ctx); err != nil {
			continue // it ends, or has had no time
		}
		if s.found.troubled() {
			wait = lookAgain
		}
	}
}

// note keeps what a survey has shown.
func (s *Survey) note(f doctor.Facts) {
	begun, over := s.found.take(f, s.now())
	for _, x := range begun {
		s.log.Warn("hosts do not reach each other as they should", "kind", x.Kind, "found", x.Cause, "help", x.Cure+x.Advice, "on", x.On)
	}
	for _, x := range over {
		s.log.Info("over: "+x.Cause, "kind", x.Kind)
	}
}

// Findings implements api.DoctorBackend: what this host and the others have found, as if one had looked.
func (s *Survey) Findings(ctx context.Context) []api.Finding {
	self := s.cluster().Self().ID
	own := s.found.tell()
	told, since := map[cluster.NodeID]doctor.Facts{self: own.Facts}, own.Since
	ctx, cancel := context.WithTimeout(ctx, tellWait)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.cluster().Members() {
		if m.ID == self || !m.Alive {
			continue
		}

		wg.Go(func() {
			a, err := call[account](ctx, s, m.ID, streamFound, struct{}{})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			told[m.ID] = a.Facts
			for key, at := range a.Since {
				if have, ok := since[key]; !ok || at.Before(have) {
					since[key] = at
				}
			}
		})
	}
	wg.Wait()

	out := lasting(join(self, told))
	for i := range out {
		out[i].Since = since[keyOf(out[i])]
	}
	return out
}

func (s *Survey) serveFound(ctx context.Context, _ json.RawMessage) (io.ReadCloser, error) {
	return answer(ctx, func(_ context.Context, say func(any) error) error { return say(s.found.tell()) }), nil
}

// ledger is what a host has found by itself. What was seen once may have been a moment's; it counts when it is seen again.
type ledger struct {
	mu       sync.Mutex
	suspects map[string]bool // what the last look has shown
	account
}

// account is what a host tells of it.
type account struct {
	Facts doctor.Facts         `json:"facts"`
	Since map[string]time.Time `json:"since"` // by finding
}

// take enters a look, and gives the findings that are new and those that are over.
func (l *ledger) take(f doctor.Facts, now time.Time) (begun, over []api.Finding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	was, is := lasting(l.Facts), lasting(f)
	known, sure := l.suspects, true
	l.suspects = map[string]bool{}
	for _, x := range is {
		l.suspects[keyOf(x)] = true
		sure = sure && known[keyOf(x)]
	}
	if !sure {
		return nil, nil
	}

	since := map[string]time.Time{}
	for _, x := range is {
		key := keyOf(x)
		if at, ok := l.Since[key]; ok {
			since[key] = at
			continue
		}
		since[key] = now
		begun = append(begun, x)
	}

	for _, x := range was {
		if _, still := since[keyOf(x)]; !still {
			over = append(over, x)
		}
	}

	l.Facts, l.Since = f, since
	return begun, over
}

// troubled tells whether something is wrong, or may be.
func (l *ledger) troubled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.suspects) > 0
}

func (l *ledger) tell() account {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := maps.Clone(l.Since)
	if since == nil {
		since = map[string]time.Time{}
	}
	return account{l.Facts, since}
}

// keyOf tells findings apart.
func keyOf(f api.Finding) string { return f.Kind + " " + f.On }

// lasting are the findings that nothing else of the daemon's tells: who is down and whether somebody decides is known at once.
func lasting(f doctor.Facts) []api.Finding {
	return slices.DeleteFunc(doctor.Diagnose(f), func(x api.Finding) bool {
		return slices.Contains([]string{doctor.KindDown, doctor.KindUndecided, doctor.KindOld}, x.Kind)
	})
}
