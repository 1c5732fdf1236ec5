// Package clocks tells which hosts' wall clocks are wrong. The cluster works with any clock, but dates, schedules and users'
// programs do not.
//
// Hosts compare their clocks, which finds those that differ from the rest. To notice that all are wrong alike, each
// host also looks for steps (jumps) of its own clock. It compares the clock with the believed time: the last reading
// that it took to be right, plus the time that has elapsed since.
package clocks

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/wait"
)

var callClock = rpc.Call[struct{}, reading]{Name: "clock", Callers: rpc.Members, Idempotent: true, MaxResponse: 200}

const (
	askEvery    = 20 * time.Second
	callTimeout = 5 * time.Second // a reading is off by half of this at most
)

// reading is a host's report of its own clock.
type reading struct {
	Time     time.Time `json:"time"`
	Doubtful bool      `json:"doubtful,omitempty"` // it was never set, or has stepped
}

// Host is the local member.
type Host interface {
	rpc.Sender
	Self() node.Node
	Node(node.ID) (node.Node, bool)
	// Live returns the other members that are alive.
	Live() []node.Node
}

// Config is what a Watch is built from.
type Config struct {
	Host     Host
	Now      func() time.Time // the wall clock
	Earliest time.Time        // a clock that shows less was never set
	Synced   func() bool      // a time service keeps the clock
	File     string           // keeps the believed time across reboots
	Log      *slog.Logger
}

// Watch follows the clocks of this host and of the live members. It is safe for concurrent use.
type Watch struct {
	cfg Config

	mu     sync.Mutex
	memory memory // tracks the believed time
	others map[node.ID]sample
}

// sample is the result of the last request for a member's time.
type sample struct {
	name     string
	asked    time.Time
	clock    running // unset until it has answered
	doubtful bool
}

// running is a time that goes on with the monotonic clock, so that no step of this host's wall clock moves it.
type running struct{ was, at time.Time }

func runFrom(t time.Time) running { return running{t.Round(0), time.Now()} }
func (r running) isSet() bool     { return !r.at.IsZero() }
func (r running) now() time.Time  { return r.was.Add(time.Since(r.at)) }

// New returns a Watch that starts from the time saved in cfg.File.
func New(cfg Config) *Watch {
	w := &Watch{cfg: cfg, others: map[node.ID]sample{}}
	w.memory = recall(cfg.File, w.now())
	return w
}

// now has no monotonic part, which would hide every step from a comparison.
func (w *Watch) now() time.Time { return w.cfg.Now().Round(0) }

// Handlers returns the call by which members read this host's clock.
func (w *Watch) Handlers() rpc.Handlers {
	return rpc.Handlers{callClock.Handle(func(context.Context, struct{}) (reading, error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.own(), nil
	})}
}

// own reads this host's clock. Callers hold mu.
func (w *Watch) own() reading {
	now := w.now()
	return reading{now.UTC(), now.Before(w.cfg.Earliest) || w.memory.step(now) != 0}
}

// Run asks each member when it comes up, and from then on every 20 seconds or more, until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()

	for range wait.Every(ctx, time.Second) {
		for _, id := range w.due() {
			wg.Go(func() { w.ask(ctx, id) })
		}

		if believed, save := w.reconsider(); save {
			if err := remember(w.cfg.File, believed); err != nil {
				w.cfg.Log.Debug("cannot save the time", "err", err)
			}
		}
	}
}

// due forgets the members that are gone, and returns those to ask now. Workers ask only managers.
func (w *Watch) due() (ids []node.ID) {
	self, live := w.cfg.Host.Self(), w.cfg.Host.Live()

	w.mu.Lock()
	defer w.mu.Unlock()

	others := map[node.ID]sample{}
	for _, n := range live {
		if self.IsWorker() && n.IsWorker() {
			continue
		}

		s := w.others[n.ID]
		s.name = n.Name
		// Stretch lengthens the interval in a cluster of more than ten members.
		if time.Since(s.asked) >= wait.Stretch(askEvery, len(live)) {
			s.asked, ids = time.Now(), append(ids, n.ID)
		}
		others[n.ID] = s
	}
	w.others = others
	return ids
}

func (w *Watch) ask(ctx context.Context, id node.ID) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	began := time.Now()
	r, err := callClock.Do(ctx, w.cfg.Host, id, struct{}{})

	w.mu.Lock()
	defer w.mu.Unlock()

	if s, live := w.others[id]; live {
		// The member read its clock about half a round trip ago.
		s.clock, s.doubtful = runFrom(r.Time.Add(time.Since(began)/2)), r.Doubtful
		if err != nil {
			s.clock = running{} // its clock may have been set since the last answer
		}
		w.others[id] = s
	}
}

// reconsider checks the wall clock against the time service and the other members. It returns the current time, and
// whether to save that as the believed time.
func (w *Watch) reconsider() (believed time.Time, save bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := w.now()
	if now.Before(w.cfg.Earliest) {
		return time.Time{}, false
	}

	// A step is accepted if the clock was unset before it, if a time service keeps the clock, or if a member with a
	// sound clock agrees.
	confirms := func(h host) bool { return !h.Doubtful && agree(h.Time, now) }
	confirmed := w.memory.believed.now().Before(w.cfg.Earliest) || w.cfg.Synced() || slices.ContainsFunc(w.answers(), confirms)
	return now, w.memory.observe(now, confirmed)
}

// answers returns what the other members' clocks show now. Callers hold mu.
func (w *Watch) answers() (all []host) {
	for _, s := range w.others {
		if s.clock.isSet() {
			all = append(all, host{s.name, reading{s.clock.now(), s.doubtful}})
		}
	}
	return all
}

// TimeOf returns a member's wall clock time, if known.
func (w *Watch) TimeOf(id node.ID) (_ time.Time, known bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	c := w.others[id].clock
	return c.now(), c.isSet()
}

// Faults returns what is wrong with the clocks of this host and of the members that it asks.
func (w *Watch) Faults() []Fault {
	name := w.cfg.Host.Self().Name

	w.mu.Lock()
	defer w.mu.Unlock()

	self := host{name, w.own()}
	faults := compare(append(w.answers(), self), w.cfg.Earliest)
	if step := w.memory.step(self.Time); len(faults) == 0 && step != 0 {
		return []Fault{{Kind: Stepped, Hosts: []string{name}, Shows: self.Time, Ahead: step}}
	}
	return faults
}
