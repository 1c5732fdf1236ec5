// Package visitor is the outside client of the proof and of the random faults. It visits a routed site through every host,
// receives the cluster's notifications, and asks the managers for their status while visits fail. Package outage judges that.
package visitor

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/visitor/outage"
)

const (
	visitInterval  = time.Second
	visitTimeout   = 10 * time.Second // a person gives up
	statusInterval = 2 * time.Second
	requestTimeout = 3 * time.Second
)

// Config says where a Visitor runs, and what it expects.
type Config struct {
	Outside *lab.Host
	Hosts   []*lab.Host
	Limits  outage.Limits
	Began   time.Time // the history's zero
	Log     func(string)
}

// Visitor collects a history. Its methods may be called concurrently.
type Visitor struct {
	cfg      Config
	receiver string // its address

	mu       sync.Mutex
	history  outage.History
	received map[string]bool // the IDs of the messages
	failing  map[string]bool // by target
	avoided  map[*lab.Host]bool
	workers  map[*lab.Host]bool // by their last status
}

// Start has the cluster send its notifications to a new Visitor, which runs until the test ends. The first host must be a manager.
func Start(ctx context.Context, tb lab.TB, cfg Config) *Visitor {
	tb.Helper()
	var listener net.Listener
	err := cfg.Outside.Do(func() (err error) {
		listener, err = net.Listen("tcp", netip.AddrPortFrom(cfg.Outside.Addr(), 0).String())
		return err
	})
	if err != nil {
		tb.Fatalf("listen for notifications: %v", err)
	}

	v := &Visitor{
		cfg: cfg, receiver: listener.Addr().String(),
		received: map[string]bool{}, failing: map[string]bool{}, avoided: map[*lab.Host]bool{}, workers: map[*lab.Host]bool{},
	}
	server := &http.Server{Handler: http.HandlerFunc(v.receive)}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	tb.Cleanup(func() {
		cancel()
		_ = server.Close()
		running.Wait()
	})

	running.Go(func() { _ = server.Serve(listener) })
	cfg.Hosts[0].MustMinictl("alert", "add", "--no-test", "visitor", "http://"+v.receiver+"/")

	running.Go(func() { v.watchSenders(ctx) })
	for _, h := range cfg.Hosts {
		running.Go(func() { v.visitSite(ctx, h) })
		running.Go(func() { v.watchStatus(ctx, h) })
	}
	return v
}

func (v *Visitor) now() time.Duration { return time.Since(v.cfg.Began) }

// Avoid says that the operator takes hosts out of use, so that failed visits through them do not count until resume is called.
func (v *Visitor) Avoid(hosts ...*lab.Host) (resume func()) {
	set := func(avoided bool) {
		v.mu.Lock()
		defer v.mu.Unlock()
		for _, h := range hosts {
			v.avoided[h] = avoided
		}
	}

	set(true)
	return func() { set(false) }
}

// Record adds a request for a service to the history.
func (v *Visitor) Record(service string, via *lab.Host, began time.Duration, failed bool) {
	v.mu.Lock()
	defer v.mu.Unlock()

	visit := outage.Visit{At: began, Target: service + " via " + via.Name(), Failed: failed && !v.avoided[via]}
	v.history.Visits = append(v.history.Visits, visit)
	if visit.Failed {
		v.failing[visit.Target] = true
	} else {
		delete(v.failing, visit.Target)
	}
}

// History returns what was observed so far. Its lists only grow, so they can be shared.
func (v *Visitor) History() outage.History {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.history
}

// IsFailing reports whether the latest visit of any target has failed.
func (v *Visitor) IsFailing() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return len(v.failing) > 0
}

// isManager reports whether a host counts as a manager of the cluster.
func (v *Visitor) isManager(h *lab.Host) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return !v.workers[h] && !v.avoided[h]
}

func (v *Visitor) receive(w http.ResponseWriter, r *http.Request) {
	var m struct {
		ID, Sender, Title string
		Started           []struct{ Code, Subject string }
		Open              int
	}
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	v.cfg.Log(fmt.Sprintf("  message from %s, %d open: %s; new: %v", m.Sender, m.Open, m.Title, m.Started))
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.received[m.ID] { // a sender that was killed repeats its last message
		return
	}
	v.received[m.ID] = true
	v.history.Messages = append(v.history.Messages, outage.Message{At: v.now(), Title: m.Title, Open: m.Open})
}

func (v *Visitor) visitSite(ctx context.Context, via *lab.Host) {
	for range wait.Every(ctx, visitInterval) {
		began := v.now()
		err := getSite(ctx, v.cfg.Outside, via)
		v.Record(Site, via, began, err != nil)
	}
}

// watchStatus asks a host only while visits fail, so that a healthy cluster is left alone as it is at night.
func (v *Visitor) watchStatus(ctx context.Context, h *lab.Host) {
	for range wait.Every(ctx, statusInterval) {
		if !v.IsFailing() {
			continue
		}

		asked := v.now()
		s, err := askStatus(ctx, h)
		if err != nil { // a daemon that does not answer is not green
			continue
		}

		v.mu.Lock()
		v.workers[h] = s.isWorker()
		if !v.workers[h] && !v.avoided[h] {
			green := len(s.problems()) == 0
			v.history.Statuses = append(v.history.Statuses, outage.Status{Asked: asked, Answered: v.now(), Host: h.Name(), Green: green})
		}
		v.mu.Unlock()
	}
}

// watchSenders notes the moments at which no message could arrive, whatever minictl did.
func (v *Visitor) watchSenders(ctx context.Context) {
	for range wait.Every(ctx, statusInterval) {
		began := v.now()
		if !slices.ContainsFunc(v.cfg.Hosts, func(h *lab.Host) bool { return v.canSend(ctx, h) }) {
			v.mu.Lock()
			v.history.Mute = append(v.history.Mute, began)
			v.mu.Unlock()
		}
	}
}

func (v *Visitor) canSend(ctx context.Context, h *lab.Host) bool {
	if h.Running() == nil || !v.isManager(h) {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	conn, err := h.Dial(ctx, "tcp", v.receiver)
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}
