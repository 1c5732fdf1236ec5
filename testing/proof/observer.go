package main

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/minictl/minictl/testing/postgres"
	"github.com/minictl/minictl/testing/proof/history"
	"github.com/minictl/minictl/testing/visitor"
)

// observer writes the history. It runs the clients, the census and the polls of the status.
type observer struct {
	began   time.Time
	outside *host // where the clients are
	hosts   []*host
	pools   map[*host]*pgxpool.Pool
	lastRow atomic.Int64
	visitor *visitor.Visitor
	stopped atomic.Bool // the operator has stopped services of the stack, or not deployed it yet

	mu      sync.Mutex
	history history.History
}

func newObserver(ctx context.Context, outside *host, hosts []*host) (o *observer, err error) {
	o = &observer{began: time.Now(), outside: outside, hosts: hosts, pools: map[*host]*pgxpool.Pool{}, history: history.History{Writer: db}}
	for _, h := range hosts {
		if o.pools[h], err = postgres.Pool(ctx, outside.Host, h.Host, 3); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func (o *observer) now() time.Duration { return time.Since(o.began) }

// record adds to the history. It reads the clock under the lock, which keeps the lists in order.
func (o *observer) record(add func(h *history.History, now time.Duration)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	add(&o.history, o.now())
}

// soFar returns the history. Its lists only grow, so they can be shared.
func (o *observer) soFar() *history.History {
	o.mu.Lock()
	defer o.mu.Unlock()
	return new(o.history)
}

// run observes until ctx ends.
func (o *observer) run(ctx context.Context) {
	var all sync.WaitGroup
	every := func(d time.Duration, do func()) {
		all.Go(func() {
			for ; ctx.Err() == nil; pause(ctx, d) {
				do()
			}
		})
	}

	every(250*time.Millisecond, o.count)
	for _, h := range o.hosts {
		every(200*time.Millisecond, func() { o.visit(ctx, db, h) })
		every(500*time.Millisecond, func() { o.visit(ctx, web, h) })
		every(time.Second, func() { o.request(ctx, backup, h) })
		every(time.Second, func() { o.poll(ctx, h) })
	}
	all.Wait()
}

func (o *observer) close() {
	for _, p := range o.pools {
		p.Close()
	}
}

func (o *observer) count() {
	began, replicas := o.now(), census(slices.DeleteFunc(slices.Clone(o.hosts), func(h *host) bool { return h.givenUp.Load() }))
	o.record(func(h *history.History, now time.Duration) {
		h.Censuses = append(h.Censuses, history.Census{Began: began, Ended: now, Replicas: replicas})
	})
}

func (o *observer) poll(ctx context.Context, from *host) {
	if from.unplugged.Load() || from.givenUp.Load() { // no client could confirm what it says
		return
	}

	reports := from.reports(ctx)
	o.record(func(h *history.History, now time.Duration) {
		for _, r := range reports {
			r.At = now
			h.Reports = append(h.Reports, r)
		}
	})
}

// visit is request for a client whose failures count as an outage.
func (o *observer) visit(ctx context.Context, service string, via *host) {
	a, ok := o.request(ctx, service, via)
	o.visitor.Record(service, via.Host, a.Began, !ok && !o.stopped.Load())
}

// request asks a service through a host's port, and records the answer if there is one.
func (o *observer) request(ctx context.Context, service string, via *host) (a history.Answer, ok bool) {
	a = history.Answer{Began: o.now(), Service: service, Via: via.Name()}
	if via.givenUp.Load() {
		return a, false
	}

	var err error
	switch service {
	case db:
		a.Row = o.lastRow.Add(1)
		a.Version, a.Data, err = o.insert(ctx, via, a.Row)
	case web:
		a.Version, err = o.webVersion(ctx, via)
	case backup:
		a.Data, err = o.backupData(ctx, via)
	}
	if err != nil {
		return a, false
	}

	o.record(func(h *history.History, now time.Duration) {
		a.Ended = now
		h.Answers = append(h.Answers, a)
	})
	return a, true
}

// insert returns nil once the row is committed. Like an application, it sets up a database that it finds empty.
func (o *observer) insert(ctx context.Context, via *host, row int64) (version int, data int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()

	const insert = `insert into orders values ($1) returning current_setting('shop.version')::int, (pg_control_system()).system_identifier`
	pool := o.pools[via]
	if _, err = pool.Exec(ctx, `create table if not exists orders (n bigint primary key)`); err == nil {
		err = pool.QueryRow(ctx, insert, row).Scan(&version, &data)
	}
	if ctx.Err() != nil {
		pool.Reset() // or each connection to a dead host would time out in turn
	}
	return version, data, err
}

func (o *observer) rows(ctx context.Context, via *host) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*requestTime)
	defer cancel()

	rows, _ := o.pools[via].Query(ctx, `select n from orders order by n`) // the rows carry the error
	return pgx.CollectRows(rows, pgx.RowTo[int64])
}

func (o *observer) webVersion(ctx context.Context, via *host) (int, error) {
	page, err := o.outside.fetch(ctx, "http://"+via.Addr().String()+":8080/version")
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(page))
}

// controlFile is in the volume, and begins with the number that identifies the database.
const controlFile = "data/global/pg_control"

func (o *observer) backupData(ctx context.Context, via *host) (id int64, err error) {
	page, err := o.outside.fetch(ctx, "http://"+via.Addr().String()+":8081/"+controlFile)
	if err == nil {
		_, err = binary.Decode(page, binary.NativeEndian, &id)
	}
	return id, err
}
