package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/proof/history"
)

// settle waits until the cluster is as the operator wants it, records a checkpoint, and judges the history.
func (w *world) settle(ctx context.Context) {
	began := time.Now()
	var c history.Checkpoint
	err := w.await(ctx, func() (err error) {
		c = w.look(ctx)
		if err = c.Check(); err == nil && w.goal(db).Replicas > 0 {
			c.Rows, err = w.seen.rows(ctx, w.data)
			err = errors.Join(err, w.checkSubscribers(ctx))
		}
		return err
	})

	w.seen.record(func(h *history.History, _ time.Duration) { h.Checkpoints = append(h.Checkpoints, c) })
	w.judge()
	w.must(err)
	w.seen.stopped.Store(w.replicas[db] == 0)
	w.logf("  settled after %.1f s", time.Since(began).Seconds())
}

// checkSubscribers checks that the replicas of web, which keep their connections, have found the database's present container.
func (w *world) checkSubscribers(ctx context.Context) error {
	replicas := func(h *host, service string) (string, error) {
		return h.output(ctx, "", "ps", "-q", "-f", "label=com.docker.swarm.service.name="+w.name(service))
	}
	present, err := replicas(w.data, db)

	for _, h := range w.up() {
		subscribers, listErr := replicas(h, web)
		err = errors.Join(err, listErr)
		for _, id := range strings.Fields(subscribers) {
			if heard, _ := h.output(ctx, "", "exec", id, "cat", "/heard"); heard != present {
				return fmt.Errorf("%s on %s is connected to %q, and the database is %q", id, h.Name(), heard, present)
			}
		}
	}
	return err
}

func (w *world) judge() {
	began := w.seen.now()
	w.must(w.seen.soFar().Check(w.lag))
	w.seen.record(func(h *history.History, _ time.Duration) { h.Judged = began })
	if !w.noOutages {
		w.must(w.seen.visitor.Check())
	}
}

func (w *world) up() []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.up() })
}

func (w *world) managersUp() []*host {
	return slices.DeleteFunc(w.up(), func(h *host) bool { return h.worker })
}

// goal returns what the operator may expect of a service now.
func (w *world) goal(service string) history.Goal {
	g := history.Goal{Service: service, Replicas: w.replicas[service], Version: w.versions[service]}
	for _, h := range w.up() {
		if h != w.drained && (service == web || h == w.data) {
			g.Hosts = append(g.Hosts, h.Name())
		}
	}

	if len(g.Hosts) == 0 && g.Replicas > 0 {
		g.Replicas, g.Waits = 0, true
	}
	return g
}

// look returns the state of the cluster, without the rows.
func (w *world) look(ctx context.Context) history.Checkpoint {
	up := w.managersUp()
	c := history.Checkpoint{Goals: []history.Goal{w.goal(db), w.goal(backup)}, Reasons: map[string]string{}, Gone: w.gone(ctx)}
	quorum := len(up) > hostCount/2
	if quorum { // without a quorum, nobody replaces the other hosts' replicas
		c.Goals = append(c.Goals, w.goal(web))
	}

	for _, h := range up {
		c.Hosts, c.Reports = append(c.Hosts, h.Name()), append(c.Reports, h.reports(ctx)...)
	}
	for i := range c.Reports { // a power cut can cost a host the end of an update, which only a leader tells it again
		c.Reports[i].Updating = c.Reports[i].Updating && quorum
	}
	c.Replicas, c.At = scan(w.hosts), w.seen.now()

	for _, g := range c.Goals {
		if g.Waits {
			c.Reasons[g.Service] = up[0].reason(ctx, w.name(g.Service))
		}
		if g.Replicas > 0 {
			c.Answers = append(c.Answers, w.answers(ctx, g.Service)...)
		}
	}
	return c
}

// answers asks a service through each host, until one fails.
func (w *world) answers(ctx context.Context, service string) (out []history.Answer) {
	for _, h := range w.up() {
		a, ok := w.seen.request(ctx, service, h)
		if !ok {
			break
		}
		out = append(out, a)
	}
	return out
}

// gone returns what the operator has made and cannot find.
func (w *world) gone(ctx context.Context) (out []string) {
	lacks := func(h *host, path string) bool {
		_, err := get(ctx, h.HTTP().Transport, "http://minictl"+path)
		return h.up() && err != nil
	}

	manager := w.data
	if manager.worker {
		manager = w.others(w.data)[0]
	}

	if lacks(manager, "/secrets/password") {
		out = append(out, "the secret")
	}
	for h, file := range w.leftovers {
		if _, err := os.Stat(h.volumeFile(volume, file)); h.up() && err != nil || lacks(h, "/volumes/"+volume) {
			out = append(out, fmt.Sprintf("volume %s on %s, or its file %s", volume, h.Name(), file))
		}
	}
	for name, h := range w.souvenirs {
		if lacks(h, "/containers/"+name+"/json") {
			out = append(out, fmt.Sprintf("container %s on %s", name, h.Name()))
		}
	}
	return out
}
