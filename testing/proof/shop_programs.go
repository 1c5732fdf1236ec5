package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// programs is what the shop's programs report to the walk. No restore can undo that record.
type programs struct {
	addr         string
	workerIsBusy atomic.Bool
	jobIsBusy    atomic.Bool
	jobsBegun    atomic.Int64
	jobsEnded    atomic.Int64
	jobVersion   atomic.Int64 // of the last job that has begun

	mu         sync.Mutex
	starts     map[string]int // by service
	allowed    int            // the version whose migration may run
	migrations []bool         // whether each run has succeeded, since it was allowed
}

const noMigration = -1

func (p *programs) allowMigration(version int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.allowed = version
	p.migrations = nil
}

func (p *programs) migrationResults() []bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.migrations
}

func (p *programs) recordMigration(version int, ok bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if version != p.allowed {
		return fmt.Errorf("the migration of version %d has run, although nobody has deployed or named it", version)
	}
	p.migrations = append(p.migrations, ok)
	return nil
}

func (p *programs) recordStart(_ http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starts[r.FormValue("service")]++
}

func (p *programs) startCounts() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.starts)
}

func (s *shop) startPrograms(ctx context.Context) {
	var listener net.Listener
	s.must(s.outside.Do(func() (err error) {
		listener, err = net.Listen("tcp", netip.AddrPortFrom(s.outside.Addr(), 0).String())
		return err
	}))
	s.programs = &programs{addr: listener.Addr().String(), starts: map[string]int{}}

	mux := http.NewServeMux()
	mux.HandleFunc("/starts", s.programs.recordStart)
	mux.HandleFunc("/migrated", s.migrated)
	mux.HandleFunc("/worker-stops", s.workerStops)
	mux.HandleFunc("/job-begins", s.jobBegins)
	mux.HandleFunc("/job-ends", s.jobEnds)
	server := &http.Server{Handler: mux}
	s.inBackground(ctx, func(context.Context) { _ = server.Serve(listener) })
	s.tb.Cleanup(func() { _ = server.Close() })
}

func number(r *http.Request, name string) int {
	n, _ := strconv.Atoi(r.FormValue(name))
	return n
}

func (s *shop) migrated(_ http.ResponseWriter, r *http.Request) {
	s.logf("  the migration of version %s has run; success: %s", r.FormValue("version"), r.FormValue("ok"))
	if err := s.programs.recordMigration(number(r, "version"), r.FormValue("ok") == "true"); err != nil {
		s.fail(err)
	}
}

// The job of a busy worker lasts until the shop has taken some orders. If the shop stays closed until the worker has stopped, neither
// happens, and the visitor gives up.
const (
	ordersPerJob    = 8
	failuresPerJob  = 20
	visitorInterval = 100 * time.Millisecond
)

func (s *shop) workerStops(_ http.ResponseWriter, r *http.Request) {
	served, failed := 0, 0
	for s.programs.workerIsBusy.Load() && served < ordersPerJob && r.Context().Err() == nil {
		if _, err := s.order(r.Context(), s.hosts[(served+failed)%hostCount], orders); err == nil {
			served++
			pause(r.Context(), visitorInterval)
			continue
		}

		failed++
		if failed == failuresPerJob {
			s.fail(errors.New("visitors wait until the worker has finished its job"))
			return
		}
		pause(r.Context(), time.Second)
	}
}

func (s *shop) jobBegins(w http.ResponseWriter, r *http.Request) {
	s.programs.jobVersion.Store(int64(number(r, "version")))
	s.programs.jobsBegun.Add(1)
	for s.programs.jobIsBusy.Load() && r.Context().Err() == nil {
		pause(r.Context(), visitorInterval)
	}
	fmt.Fprint(w, s.seen.lastRow.Add(1))
}

func (s *shop) jobEnds(_ http.ResponseWriter, r *http.Request) {
	if row := number(r, "row"); row != 0 {
		s.seen.record(func(h *history.History, now time.Duration) {
			h.Answers = append(h.Answers, history.Answer{
				Began: now, Ended: now, Service: reportJob, Version: number(r, "version"), Volume: reports, Row: int64(row),
			})
		})
	}
	s.programs.jobsEnded.Add(1)
}
