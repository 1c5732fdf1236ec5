package transport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// headStart is how long the recorded address is tried alone.
const headStart = 250 * time.Millisecond

// route holds the addresses at which to dial a node: first the recorded one, second the one from gossip. If they
// differ, both are tried, because the record lags behind a move and gossip can be forged.
type route struct{ id, first, second string }

func (r route) has(addr string) bool { return addr == r.first || addr == r.second }

func (t *Transport) routeTo(id string) (route, error) {
	said, ok := t.cfg.Peers.Address(id)
	if !ok {
		return route{}, fmt.Errorf("dial node %s: no such member: %w", id, errdefs.ErrNotFound)
	}

	recorded, ok := t.cfg.Peers.Recorded(id)
	if !ok {
		recorded = said
	}
	return route{id, recorded.String(), said.String()}, nil
}

// Dial opens a dedicated connection to a member. Open uses the shared connection instead.
func (t *Transport) Dial(ctx context.Context, id string, p Protocol) (*Conn, error) {
	to, err := t.routeTo(id)
	if err != nil {
		return nil, err
	}
	return t.dial(ctx, to, p)
}

// dial races the route's two addresses. It dials the second after headStart, or as soon as the first has failed.
func (t *Transport) dial(ctx context.Context, to route, p Protocol) (*Conn, error) {
	// A member behind NAT is reached over a connection that it has opened (a detour), so its addresses do not matter.
	if to.first == to.second || t.detours(to.id, p) {
		return t.DialAddr(ctx, to.id, to.second, p)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var (
		fallback *Conn
		wg       sync.WaitGroup
	)
	failed := make(chan struct{})
	wg.Go(func() {
		select {
		case <-failed:
		case <-time.After(headStart):
		case <-ctx.Done():
			return
		}

		if fallback, _ = t.DialAddr(ctx, to.id, to.second, p); fallback != nil {
			cancel()
		}
	})

	c, err := t.DialAddr(ctx, to.id, to.first, p)
	if err == nil {
		cancel()
	} else {
		close(failed)
	}
	wg.Wait()

	switch {
	case fallback == nil:
		return c, err
	case c == nil:
		return fallback, nil
	}
	fallback.abort() // both dials have succeeded; keep the one to the recorded address
	return c, nil
}
