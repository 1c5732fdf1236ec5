// Package eventlog distributes docker events to subscribers and keeps the most recent ones.
package eventlog

import (
	"strconv"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"
)

// historySize is how many past events `events --since` can show, as in docker.
const historySize = 256

// Feed delivers events in the order of publication.
type Feed struct {
	mu          sync.Mutex
	past        []events.Message
	subscribers map[*subscriber]struct{}

	composeNames ComposeNames // may be nil
}

// ComposeNames returns the names in compose of the container with that name and those labels.
type ComposeNames func(name string, labels map[string]string) []string

// SetComposeNames makes the filter "container" match those names too. It must be called before any client listens.
func (f *Feed) SetComposeNames(names ComposeNames) { f.composeNames = names }

// New returns an empty feed.
func New() *Feed { return &Feed{subscribers: map[*subscriber]struct{}{}} }

// Publish timestamps m and sends it to all subscribers. It never blocks.
func (f *Feed) Publish(m events.Message) {
	now := time.Now()
	m.Time, m.TimeNano = now.Unix(), now.UnixNano()
	if m.Scope == "" {
		m.Scope = "local"
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.past) == historySize {
		f.past = f.past[1:]
	}

	f.past = append(f.past, m)
	for s := range f.subscribers {
		s.add(m)
	}
}

// Pruned publishes how many bytes a prune has freed.
func (f *Feed) Pruned(kind events.Type, reclaimed uint64) {
	f.Publish(events.Message{Type: kind, Action: events.ActionPrune, Actor: events.Actor{Attributes: map[string]string{
		"reclaimed": strconv.FormatUint(reclaimed, 10),
	}}})
}
