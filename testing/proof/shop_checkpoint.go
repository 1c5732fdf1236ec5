package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// watch takes the census, and orders and uploads through every host, until ctx ends.
func (s *shop) watch(ctx context.Context) {
	var all sync.WaitGroup
	for _, h := range s.hosts {
		all.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = s.order(ctx, h, []string{orders, uploads}[i%2]) // the history has the answer
				pause(ctx, 400*time.Millisecond)
			}
		})
	}

	for ; ctx.Err() == nil; pause(ctx, 400*time.Millisecond) {
		s.seen.count()
	}
	all.Wait()
}

// order has web store a new row in a volume.
func (s *shop) order(ctx context.Context, via *host, volume string) (history.Answer, error) {
	row := s.seen.lastRow.Add(1)
	path := map[string]string{orders: "order", uploads: "upload"}[volume]
	a, _, err := s.visit(ctx, via, history.Answer{Service: web, Volume: volume, Row: row}, fmt.Sprintf("%s?row=%d", path, row))
	return a, err
}

// visit gets a page of a service's route through a host. It completes and records the answer, and returns it with the replica's secret.
func (s *shop) visit(ctx context.Context, via *host, a history.Answer, path string) (_ history.Answer, key int, err error) {
	if via.givenUp.Load() {
		return a, 0, fmt.Errorf("%s is out of use", via.Name())
	}

	transport := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.outside.Dial(ctx, network, via.Addr().String()+":80")
	}}
	defer transport.CloseIdleConnections()

	a.Began, a.Via = s.seen.now(), via.Name()
	page, err := get(ctx, transport, map[string]string{web: "http://shop.test/", docs: "http://docs.test/"}[a.Service]+path)
	if err != nil {
		return a, 0, fmt.Errorf("via %s: %w", via.Name(), err)
	}

	_, _ = fmt.Sscan(string(page), &a.Version, &key) // docs has no secret
	s.seen.record(func(h *history.History, now time.Duration) {
		a.Ended = now
		h.Answers = append(h.Answers, a)
	})
	return a, key, nil
}

// settle waits until the shop is as the operator wants it, records a checkpoint, and judges the history.
func (s *shop) settle(ctx context.Context) {
	var c history.Checkpoint
	err := s.await(ctx, func() (err error) {
		s.reviveDocs(ctx)
		c, err = s.look(ctx)
		return errors.Join(err, c.Check())
	})
	s.docsIsOff = false

	c.Volumes = map[string][]int64{}
	for name, h := range s.homes {
		rows, readErr := readRowsFile(h.volumeFile(name, "rows"))
		c.Volumes[name] = rows
		err = errors.Join(err, readErr)
	}

	s.seen.record(func(h *history.History, _ time.Duration) { h.Checkpoints = append(h.Checkpoints, c) })
	s.judge()
	s.must(err)
	s.insist(ctx, func() error { return s.checkManualCopies(ctx, nil) })
	s.noteReleases(ctx)
}

// look returns the state of the shop, without the rows. The error says what visitors miss.
func (s *shop) look(ctx context.Context) (c history.Checkpoint, err error) {
	var active []string
	for _, h := range s.inUse() {
		c.Hosts = append(c.Hosts, h.Name())
		c.Reports = append(c.Reports, h.reports(ctx)...)
		if h != s.drained {
			active = append(active, h.Name())
		}
	}
	c.Replicas, c.At = scan(s.hosts), s.seen.now()

	for _, service := range shopServices() {
		g := history.Goal{Service: service, Replicas: s.wanted(service), Version: s.versions[service], Hosts: active}
		g.Internal = service == db || service == worker
		c.Goals = append(c.Goals, g)
		if g.Internal || g.Replicas == 0 {
			continue
		}

		for _, h := range s.inUse() {
			a, key, err := s.visit(ctx, h, history.Answer{Service: service}, "")
			if err != nil {
				return c, err
			}
			if service == web && key != s.key {
				return c, fmt.Errorf("%s has the secret %d, want %d", web, key, s.key)
			}
			c.Answers = append(c.Answers, a)
		}
	}

	if s.isOpen() { // the rows must then be on the hosts that the operator expects
		_, orderErr := s.order(ctx, s.inUse()[0], orders)
		_, uploadErr := s.order(ctx, s.inUse()[0], uploads)
		err = errors.Join(orderErr, uploadErr)
	}
	return c, err
}

// readRowsFile returns the sorted rows of a volume.
func readRowsFile(path string) ([]int64, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return parseRows(string(text)), nil
}

func parseRows(text string) []int64 {
	rows := []int64{}
	for field := range strings.FieldsSeq(text) {
		if row, err := strconv.ParseInt(field, 10, 64); err == nil { // a power cut can leave zero bytes
			rows = append(rows, row)
		}
	}
	slices.Sort(rows)
	return rows
}

// inUse returns the hosts that are up and members of the cluster.
func (s *shop) inUse() []*host {
	return slices.DeleteFunc(s.up(), func(h *host) bool { return h.givenUp.Load() })
}

// hostOf returns a host on which a service runs, or nil.
func (s *shop) hostOf(service string) *host {
	for _, r := range scan(s.inUse()) {
		if r.Service == service {
			return s.hostNamed(r.Host)
		}
	}
	return nil
}

// reviveDocs starts docs if an accident has ended it. The command does nothing until the cluster has noticed that.
func (s *shop) reviveDocs(ctx context.Context) {
	if s.docsIsOff && len(history.ReplicasOf(scan(s.inUse()), docs)) < s.wanted(docs) {
		_, _ = s.shell(ctx, "minictl compose start docs", 0)
	}
}
