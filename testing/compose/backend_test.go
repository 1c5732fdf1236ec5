package compose

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// tickInterval is how long the backend takes to answer a tick, and so the scheduler's pace.
const tickInterval = 400 * time.Millisecond

// backend is the server outside the host that the programs report to. It knows of their starts and stops whatever the engine says.
type backend struct {
	mu       sync.Mutex
	programs map[string]*program // by service
}

// program is the backend's record of one service.
type program struct {
	// Since the event began:
	starts, stopSignals int
	tickers             []string // the runs that have ticked, in order
	overlapped          bool     // a run has ticked after its successor
	startsToFail        int
	checksBeforeStart   int // a start is held until so many more health checks have run

	checks, ticks int
	checksFail    bool
}

func startBackend(t *testing.T, machine *lab.Host) *backend {
	var listener net.Listener
	check(t, machine.Do(func() (err error) {
		listener, err = net.Listen("tcp4", ":7000")
		return err
	}))

	b := &backend{programs: map[string]*program{}}
	for _, s := range services {
		b.programs[s.name] = &program{}
	}

	server := &http.Server{Handler: b, ReadHeaderTimeout: stepLimit}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		_ = server.Close()
		serving.Wait()
	})
	return b
}

// update changes a service's record.
func (b *backend) update(service string, change func(*program)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(b.programs[service])
}

// get returns a copy of a service's record.
func (b *backend) get(service string) program {
	b.mu.Lock()
	defer b.mu.Unlock()
	return *b.programs[service]
}

// beginEvent forgets the previous event.
func (b *backend) beginEvent() {
	for _, s := range services {
		b.update(s.name, func(p *program) { *p = program{checks: p.checks, ticks: p.ticks, checksFail: p.checksFail} })
	}
}

func (b *backend) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	service := r.FormValue("service")
	var ok bool
	b.update(service, func(p *program) { ok = p.record(r.URL.Path, r.FormValue("run")) })
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}

	switch r.URL.Path {
	case "/start":
		_ = await(r.Context(), func() bool { return b.get(service).checksBeforeStart == 0 }) // fails if the program is gone
	case "/tick":
		<-time.After(tickInterval)
	}
}

// record counts a request, and reports whether it succeeds.
func (p *program) record(path, run string) bool {
	switch path {
	case "/start":
		p.starts++
		if p.startsToFail > 0 {
			p.startsToFail--
			return false
		}
	case "/stop":
		p.stopSignals++
	case "/check":
		p.checks++
		p.checksBeforeStart = max(p.checksBeforeStart-1, 0)
		return !p.checksFail
	case "/tick":
		p.ticks++
		if !slices.Contains(p.tickers, run) {
			p.tickers = append(p.tickers, run)
		}
		p.overlapped = p.overlapped || run != p.tickers[len(p.tickers)-1]
	}
	return true
}

func TestBackendNoticesTwoSchedulers(t *testing.T) {
	for ticks, want := range map[string]bool{"aaa": false, "aabbc": false, "aaba": true, "ababb": true} {
		var p program
		for _, run := range ticks {
			p.record("/tick", string(run))
		}
		if p.overlapped != want {
			t.Errorf("ticks of the runs %s: overlapped is %v", ticks, p.overlapped)
		}
	}
}
