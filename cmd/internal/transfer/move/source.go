package move

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/docker/go-units"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	// The replicas are stopped after a pass of less than smallPass bytes, or one that was not half of the one before.
	smallPass = 8 << 20

	// stallLimit is how long the replicas wait for a last pass that makes no progress.
	stallLimit = 20 * time.Second
	// slowDisk is how many bytes of that pass the target has to verify and sync in a second. The source sees no progress meanwhile.
	slowDisk = 5_000_000

	progressInterval = 200 * time.Millisecond
	// backlog is how many lines wait for a slow client. More are dropped, so that it cannot prolong the downtime.
	backlog = 256
)

// source is a move as the host that has the volumes sees it.
type source struct {
	*Mover
	volume.Handover
	names    []string
	from, to string // the hosts' names
	manager  string // the ID of the node that took the command

	departures map[string]*volumes.Departure
	sizes      map[string]int64
	passes     chan io.ReadCloser // the pass that the target is about to read
	lines      chan line

	plan    plan
	stopped time.Time
}

// lead carries out a move, and streams its progress and result.
func (m *Mover) lead(ctx context.Context, r assignment) (io.ReadCloser, error) {
	s := &source{
		Mover: m, Handover: volume.Handover{Move: r.Move, Node: r.Node}, manager: m.caller(ctx),
		names: r.Names, from: m.cfg.Cluster.Self().Name, to: m.nameOf(ctx, r.Node),
		departures: map[string]*volumes.Departure{}, sizes: map[string]int64{},
		passes: make(chan io.ReadCloser, 1), lines: make(chan line, backlog),
	}

	go func() {
		defer close(s.lines)
		s.lines <- result(s.run(ctx))
	}()

	return rpc.Produce(ctx, func(_ context.Context, w io.Writer) (err error) {
		for l := range s.lines {
			err = json.NewEncoder(w).Encode(l)
		}
		return err
	}), nil
}

func (s *source) show(l line) {
	select {
	case s.lines <- l:
	default:
	}
}

func (s *source) say(format string, a ...any) { s.show(line{Text: fmt.Sprintf(format, a...)}) }

func (s *source) run(ctx context.Context) error {
	if err := s.move(ctx); err != nil {
		return err
	}
	s.cfg.Log.Info("moved volumes", "volume", list(s.names), "node", s.Node)

	s.awaitReplicas(ctx)
	s.say("Moved %s to %s. The old copy stays on %s until you run there: minictl volume rm %s", list(s.names), s.to, s.from, words(s.names))
	return nil
}

func (s *source) move(ctx context.Context) error {
	s.outgoing.put(s.Move, s)
	defer s.outgoing.delete(s.Move)

	session, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	if err := s.prepare(session, cancel); err != nil {
		s.thaw()
		return fmt.Errorf("cannot move %s to %s: %w", list(s.names), s.to, err)
	}

	failed := s.transfer(session)
	failed = cmp.Or(context.Cause(session), failed)
	s.thaw()

	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), 2*callTimeout)
	defer stop()
	return s.conclude(ctx, failed)
}

// prepare checks the move on both hosts. From then on, lost is called if the target fails.
func (s *source) prepare(ctx context.Context, lost context.CancelCauseFunc) error {
	expect := shipment{Move: s.Move, Node: s.self()}
	for _, name := range s.names {
		d, err := s.cfg.Volumes.Depart(name, s.to)
		if err != nil {
			return err
		}
		s.departures[name] = d

		if s.sizes[name], err = d.Size(); err != nil {
			return err
		}
		expect.Records, expect.Size = append(expect.Records, d.Record()), expect.Size+s.sizes[name]
	}

	go s.watchTarget(ctx, lost)
	if err := s.check(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	session, err := streamExpect.Open(ctx, s, cluster.NodeID(s.Node), expect)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}

	go func() {
		defer session.Close()
		_, _ = io.Copy(io.Discard, session)
		lost(apierror.Unavailable("lost contact with %s", s.to))
	}()
	return nil
}

// watchTarget notices a daemon that hangs, whose connections stay open.
func (s *source) watchTarget(ctx context.Context, lost context.CancelCauseFunc) {
	lost(poll(ctx, time.Second, func() (bool, error) {
		if n, err := s.cfg.Nodes.NodeInspect(ctx, s.Node); err != nil || !ready(n) {
			return false, apierror.Unavailable("%s is down", s.to)
		}
		return false, nil
	}))
}

func (s *source) check(ctx context.Context) error {
	users, err := s.users(ctx, s.names...)
	if err != nil {
		return err
	}

	if !s.cfg.Cluster.Self().IsWorker() {
		s.plan, err = s.makePlan(ctx, order{names: s.names, from: s.self(), to: s.Node}, users)
		return err
	}

	a, err := callCheck.Do(ctx, s, cluster.NodeID(s.manager), usage{Move: s.Move, Users: users})
	s.plan = a.Plan
	return cmp.Or(err, a.Refusal.err())
}

func (s *source) thaw() {
	for _, d := range s.departures {
		d.Close()
	}
}

// transfer takes the move as far as the target's commit.
func (s *source) transfer(ctx context.Context) error {
	for _, warning := range s.plan.Warnings {
		s.say("Warning: %s.", warning)
	}

	if err := s.warnOfAnonymous(ctx); err != nil {
		return err
	}

	s.say("Copying %s from %s to %s", list(s.names), s.from, s.to)
	for before := int64(math.MaxInt64); ; {
		sent, err := s.pass(ctx)
		if err != nil {
			return err
		}
		if sent < smallPass || sent > before/2 {
			break
		}
		before = sent
	}

	if err := s.check(ctx); err != nil { // hours may have passed
		return err
	}
	if err := s.stopReplicas(ctx); err != nil {
		return err
	}

	failpoint.Reach("move-frozen")
	if _, err := s.pass(ctx); err != nil {
		return err
	}

	for _, d := range s.departures {
		if err := d.Retire(s.to, s.Handover); err != nil {
			return err
		}
		failpoint.Reach("move-retired")
	}

	_, err := ask(ctx, s.Mover, callCommit, s.Node, step{Move: s.Move})
	failpoint.Reach("move-handed")
	return err
}

// conclude lets the replicas start on whichever host has the volumes now. What it cannot do is left to Run.
func (s *source) conclude(ctx context.Context, failed error) error {
	stays := fmt.Errorf("move %s to %s: %w; the data stays on %s", list(s.names), s.to, failed, s.from)
	if !s.cfg.Volumes.Unresolved()[s.Handover] {
		_ = s.release(ctx, s.Move)
		return stays
	}

	switch taken, err := s.resolve(ctx, s.Handover); {
	case taken && err != nil:
		return apierror.Unavailable("%s has taken %s, and replicas follow once the cluster can record that: %v", s.to, list(s.names), err)
	case err != nil:
		return apierror.Unavailable("the handover of %s was interrupted: %v. It is completed or undone when %s answers; "+
			"if that host is lost, minictl node rm %[3]s returns the data to %s", list(s.names), err, s.to, s.from)
	case !taken:
		return stays
	}
	return nil
}

// pass brings the target's copies up to date, and returns how many bytes that took.
func (s *source) pass(ctx context.Context) (total int64, err error) {
	for _, name := range s.names {
		sent, err := s.send(ctx, name)
		if err != nil {
			return 0, err
		}
		total += sent

		what := "Copied and verified " + units.HumanSize(float64(sent))
		if _, first := s.sizes[name]; !first {
			what += " of changes"
		}
		s.show(line{Volume: name, Text: what})
		delete(s.sizes, name) // the size of later passes is unknown
	}
	return total, nil
}

// send has the target fetch one pass, because streams carry data only towards the caller.
func (s *source) send(ctx context.Context, name string) (sent int64, err error) {
	var shown time.Time
	count := func(bytes int) {
		if sent += int64(bytes); time.Since(shown) >= progressInterval {
			shown = time.Now()
			s.show(line{Volume: name, Text: "Copying", Current: sent, Total: s.sizes[name]})
		}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	r, w := io.Pipe()
	s.passes <- r

	var out io.Writer = w
	settle := func(int64) {}
	if !s.stopped.IsZero() {
		deadline := time.AfterFunc(stallLimit, func() {
			cancel(apierror.Unavailable("the last pass has stalled: check the disk of %s and the way there", s.to))
		})
		defer deadline.Stop()
		watch := watched{w, deadline}
		out, settle = watch, watch.settle
	}

	var g errgroup.Group
	g.Go(func() error {
		err := s.departures[name].Send(ctx, out, count)
		settle(sent)
		return errors.Join(err, w.CloseWithError(err))
	})

	_, err = callFetch.Do(ctx, s, cluster.NodeID(s.Node), step{Move: s.Move, Volume: name})
	err = cmp.Or(context.Cause(ctx), err)
	cancel(nil)
	err = cmp.Or(err, r.Close(), g.Wait())
	return sent, err
}

// watched puts a deadline off with each write.
type watched struct {
	io.Writer
	deadline *time.Timer
}

func (w watched) Write(p []byte) (int, error) {
	defer w.deadline.Reset(stallLimit)
	return w.Writer.Write(p)
}

// settle gives the target time to bring what has been sent to its disk.
func (w watched) settle(sent int64) {
	w.deadline.Reset(stallLimit + time.Duration(sent/slowDisk)*time.Second)
}

// read hands the target the pass that it was told to fetch.
func (m *Mover) read(ctx context.Context, r step) (io.ReadCloser, error) {
	if s := m.outgoing.get(r.Move); s != nil && s.Node == m.caller(ctx) {
		select {
		case pass := <-s.passes:
			return pass, nil
		default:
		}
	}
	return nil, errUnknownMove
}
