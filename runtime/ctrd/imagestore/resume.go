package imagestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// labelPull on a containerd lease names the image that is being pulled. The lease keeps the pull's downloads from
	// garbage collection.
	labelPull = "minictl/pull"
	// pullRetention is how long the layers of a failed pull are kept for the next attempt.
	pullRetention = 24 * time.Hour
	// downloadAttempts is how often a layer is tried, docker's default.
	downloadAttempts = 5
)

// activePulls is the set of lease IDs of running pulls. Any other pull lease was left by a failed pull.
type activePulls struct {
	mu     sync.Mutex
	active map[string]bool
}

func (u *activePulls) begin(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.active == nil {
		u.active = map[string]bool{}
	}
	u.active[id] = true
}

func (u *activePulls) end(id string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.active, id)
}

func (u *activePulls) has(id string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.active[id]
}

// leasePull creates a lease for a pull, and returns a function to call with the outcome. A failed pull that fetched
// layers keeps its lease for the next attempt, as does a crash. A successful pull drops the leases of earlier attempts.
func (t *Transfers) leasePull(ctx context.Context, name string) (context.Context, func(succeeded, fetched bool), error) {
	// The lease counts as active before it exists. Otherwise a prune, or another pull of the image that ends just now, could
	// take the new lease for that of a failed pull and delete it.
	id := rand.Text()
	t.pulls.begin(id)

	ls := t.store.client.LeasesService()
	l, err := ls.Create(ctx, leases.WithID(id), leases.WithExpiration(pullRetention),
		leases.WithLabels(map[string]string{labelPull: name}))
	if err != nil {
		t.pulls.end(id)
		return ctx, nil, err
	}

	return leases.WithLease(ctx, l.ID), func(succeeded, fetched bool) {
		ctx := context.WithoutCancel(ctx)
		t.pulls.end(id)
		defer t.store.released() // reports that there may be garbage to collect

		var err error
		switch {
		case succeeded:
			err = t.dropPulls(ctx, func(of string) bool { return of == name })
		case !fetched:
			err = ls.Delete(ctx, l)
		}
		if err != nil && !errdefs.IsNotFound(err) {
			t.store.log.Warn("cannot release the lease of a pull; it expires in a day", "image", name, "err", err)
		}
	}, nil
}

// dropPulls deletes the inactive pull leases of the selected images.
func (t *Transfers) dropPulls(ctx context.Context, of func(name string) bool, opts ...leases.DeleteOpt) error {
	ls := t.store.client.LeasesService()
	all, err := ls.List(ctx)
	if err != nil {
		return err
	}

	all = slices.DeleteFunc(all, func(l leases.Lease) bool {
		name, ours := l.Labels[labelPull]
		return !ours || t.pulls.has(l.ID) || !of(name)
	})

	for i, l := range all {
		var o []leases.DeleteOpt
		// Only the last deletion gets the options, so that a synchronous garbage collection runs once.
		if i == len(all)-1 {
			o = opts
		}
		if err := ls.Delete(ctx, l, o...); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// DropUnfinishedPulls deletes the layers that failed pulls kept for the next attempt.
func (t *Transfers) DropUnfinishedPulls(ctx context.Context) error {
	if err := t.dropPulls(t.store.ctx(ctx), func(string) bool { return true }, leases.SynchronousDelete); err != nil {
		return fmt.Errorf("drop unfinished pulls: %w", err)
	}
	return nil
}

// SweepLeases deletes the leases that a killed daemon left, except those of pulls. Call it only at start-up,
// and only if no other daemon shares the containerd.
func (s *Store) SweepLeases(ctx context.Context) error {
	ctx = s.ctx(ctx)
	ls := s.client.LeasesService()
	all, err := ls.List(ctx)
	if err != nil {
		return err
	}

	for _, l := range all {
		if _, kept := l.Labels[labelPull]; kept {
			continue
		}
		if err := ls.Delete(ctx, l); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// retry repeats a download after transient errors, waiting one second longer each time.
func retry(ctx context.Context, report func(string), try func() error) error {
	for attempt := 1; ; attempt++ {
		err := try()
		if err == nil || attempt == downloadAttempts || ctx.Err() != nil || !transient(err) {
			return err
		}

		for left := attempt; left > 0; left-- {
			plural := "s"
			if left == 1 {
				plural = ""
			}
			report(fmt.Sprintf("Retrying in %d second%s", left, plural))
			if !wait.Sleep(ctx, time.Second) {
				return err
			}
		}
	}
}

// transient reports whether a retry may succeed.
func transient(err error) bool {
	var status remoteerrors.ErrUnexpectedStatus
	if errors.As(err, &status) {
		return status.StatusCode >= http.StatusInternalServerError || status.StatusCode == http.StatusTooManyRequests
	}
	var network net.Error
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, &network)
}
