package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A handshake costs a host far more than most calls. If callers that give up on a busy host came back with new connections,
// their handshakes would keep it busy for good. So a Harmless call outlives its caller, and a caller waits for the dials that
// others have left behind.
const (
	// lingerTime is how long the answer to an abandoned call is awaited, to keep its connection.
	lingerTime = 5 * time.Second
	// maxAbandoned is how many abandoned dials of one host hold up further ones. With two, SYNs go out about every second, so
	// that a host that was cut off is reached as soon as it is back.
	maxAbandoned = 2
)

// exchangeLingering is exchange, but a request that has been sent goes on when its context ends. HTTP/1 can cancel one only by
// closing its connection.
func (c *Client) exchangeLingering(hr *http.Request, id, name string) ([]byte, error) {
	caller := hr.Context()
	ctx, end := context.WithCancel(context.WithoutCancel(caller))

	var sent atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { // again if the connection was dead
			if sent.Store(false); caller.Err() != nil {
				end()
			}
		},
		GotConn: func(httptrace.GotConnInfo) { sent.Store(true) },
	})

	var body []byte
	var err error
	done := make(chan struct{})
	if caller.Err() == nil {
		go func() {
			defer close(done)
			defer end()
			body, err = c.exchange(hr.WithContext(ctx), id, name)
		}()
	}

	select {
	case <-done:
		if err == nil || caller.Err() == nil {
			return body, err
		}
	case <-caller.Done():
		if sent.Load() {
			go c.linger(done, end)
		} else {
			end()
		}
	}
	return nil, fmt.Errorf("call %s on node %s: %w", name, id, caller.Err())
}

func (c *Client) linger(done <-chan struct{}, end func()) {
	defer end()

	select {
	case <-done:
	case <-time.After(lingerTime):
	case <-c.closed:
	}
}

// callerKey is the context key of a channel that is closed when a dial's caller has gone. net/http lets the dial go on, and
// keeps the connection for a later call.
type callerKey struct{}

var errAbandoned = errors.New("the call has ended before its dial")

// dials are those under way.
type dials struct {
	dial Dialer

	mu      sync.Mutex
	pending []*pendingDial
}

type pendingDial struct {
	id     string
	caller <-chan struct{}
	done   chan struct{}
}

// begin dials a node, once it has few enough abandoned dials.
func (d *dials) begin(ctx context.Context, id string) (net.Conn, error) {
	caller, _ := ctx.Value(callerKey{}).(<-chan struct{})
	for old := d.abandoned(id); len(old) >= maxAbandoned; old = d.abandoned(id) {
		select {
		case <-old[0].done:
		case <-old[1].done:
		case <-caller:
			return nil, errAbandoned
		}
	}

	p := &pendingDial{id, caller, make(chan struct{})}
	d.mu.Lock()
	d.pending = append(d.pending, p)
	d.mu.Unlock()

	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.pending = slices.DeleteFunc(d.pending, func(other *pendingDial) bool { return other == p })
		close(p.done)
	}()
	return d.dial(ctx, id)
}

func (d *dials) abandoned(id string) (out []*pendingDial) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, p := range d.pending {
		select {
		case <-p.caller:
			if p.id == id {
				out = append(out, p)
			}
		default:
		}
	}
	return out
}
