package buildkit

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
)

type fakeProcess struct{ dead atomic.Bool }

func (p *fakeProcess) stop() { p.dead.Store(true) }

func (p *fakeProcess) dial(context.Context, string) (net.Conn, error) {
	if p.dead.Load() {
		return nil, errors.New("connection refused")
	}
	conn, _ := net.Pipe()
	return conn, nil
}

// demand is an onDemand whose processes take a second to start, and idle for a minute.
type demand struct {
	*onDemand
	t       *testing.T
	started []*fakeProcess
	refusal error
}

func newDemand(t *testing.T) *demand {
	d := &demand{t: t}
	d.onDemand = newOnDemand(time.Minute, func(context.Context) (process, error) {
		if <-time.After(time.Second); d.refusal != nil {
			return nil, d.refusal
		}
		d.started = append(d.started, &fakeProcess{})
		return d.started[len(d.started)-1], nil
	})
	return d
}

func (d *demand) use() net.Conn {
	conn, err := d.dial(d.t.Context(), "")
	if err != nil {
		d.t.Error(err)
	}
	return conn
}

// after lets time pass, and checks how many processes were started and whether the last one runs.
func (d *demand) after(wait time.Duration, started int, runs bool) {
	d.t.Helper()
	<-time.After(wait)
	synctest.Wait()
	if len(d.started) != started || d.started[started-1].dead.Load() == runs {
		d.t.Fatalf("%d processes were started, want %d, the last one running: %v", len(d.started), started, runs)
	}
}

func TestRunsWhileItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemand(t)

		var first, second net.Conn
		var both sync.WaitGroup
		both.Go(func() { first = d.use() })
		both.Go(func() { second = d.use() })
		both.Wait()

		first.Close()
		first.Close() // counts once
		d.after(time.Hour, 1, true)

		second.Close()
		d.after(59*time.Second, 1, true)

		third := d.use()
		d.after(time.Hour, 1, true)

		third.Close()
		d.after(time.Minute, 1, false)

		d.use()
		d.after(0, 2, true)
	})
}

func TestReplacesAProcessThatHasDied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemand(t)
		old := d.use()
		d.started[0].stop()

		d.refusal = errors.New("no runc")
		if _, err := d.dial(t.Context(), ""); !errors.Is(err, d.refusal) {
			t.Fatalf("dial: %v", err)
		}

		d.refusal = nil
		d.use()
		old.Close()
		d.after(time.Hour, 2, true)
	})
}

func TestEndsWithTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemand(t)
		d.use()
		d.close()

		if _, err := d.dial(t.Context(), ""); !errdefs.IsUnavailable(err) {
			t.Errorf("dial: %v", err)
		}
		d.after(0, 1, false)
	})
}
