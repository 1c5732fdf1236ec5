package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/data/node"

	"github.com/containerd/errdefs"
)

var streamBytes = Stream[question]{Name: "bytes", Callers: Members}

// streamFrom serves streamBytes and returns a client for it.
func streamFrom(t *testing.T, fn func(context.Context, question) (io.ReadCloser, error)) *Client {
	t.Helper()
	return streamFor(t, node.Manager, fn)
}

// streamFor is streamFrom for a client of some role.
func streamFor(t *testing.T, role node.Role, fn func(context.Context, question) (io.ReadCloser, error)) *Client {
	t.Helper()
	l := &pipes{conns: make(chan net.Conn, MaxStreams+2), done: make(chan struct{})}
	s := newServer(streamBytes.Handle(fn), false)
	s.cfg.Member = func(node.ID) (node.Node, bool) { return node.Node{Role: role}, true }
	go s.Serve(l)
	c := NewClient(func(context.Context, node.ID) (net.Conn, error) { return l.dial(), nil }, nil)
	t.Cleanup(func() {
		c.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// ended is a reader that ends with an error.
type ended struct {
	io.Reader
	err error
}

func (e ended) Read(b []byte) (int, error) {
	n, err := e.Reader.Read(b)
	if errors.Is(err, io.EOF) {
		err = e.err
	}
	return n, err
}

func TestStreamsEndAsTheirReadersDo(t *testing.T) {
	long := strings.Repeat("0123456789abcdef", 100_000) // more than any buffer on the way
	var refused, end error
	c := streamFrom(t, func(_ context.Context, q question) (io.ReadCloser, error) {
		if q.Text != "go" {
			return nil, fmt.Errorf("asked %s", q)
		}
		return io.NopCloser(ended{strings.NewReader(long), end}), refused
	})

	for name, tc := range map[string]struct{ refused, end error }{
		"clean end":       {nil, io.EOF},
		"refused at open": {errdefs.ErrNotFound, nil},
		"read error":      {nil, fmt.Errorf("disk: %w", errdefs.ErrDataLoss)},
		"long read error": {nil, fmt.Errorf("%s: %w", strings.Repeat("\n\x01ö", 3000), errdefs.ErrDataLoss)},
	} {
		refused, end = tc.refused, tc.end
		r, err := streamBytes.Open(t.Context(), c, "node1", question{"go"})
		if tc.refused != nil {
			if !errors.Is(err, tc.refused) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		got, err := io.ReadAll(r)
		r.Close()
		if string(got) != long {
			t.Errorf("%s: %d bytes", name, len(got))
		}
		if errors.Is(tc.end, io.EOF) != (err == nil) || err != nil && !errors.Is(err, errdefs.ErrDataLoss) {
			t.Errorf("%s: %v", name, err)
		}
	}

	if _, err := (Stream[question]{Name: "unheard"}).Open(t.Context(), c, "node1", question{}); !errdefs.IsNotImplemented(err) {
		t.Errorf("a name that the host does not know: %v", err)
	}
}

// A stream that has nothing to say yet is there, and ends on both sides as soon as one of them goes.
func TestStreamEndsWithItsCaller(t *testing.T) {
	closed := make(chan struct{}, 1)
	c := streamFrom(t, func(ctx context.Context, _ question) (io.ReadCloser, error) {
		r, _ := io.Pipe() // nobody ever writes
		return closing{r, closed}, nil
	})

	ctx, cancel := context.WithCancel(t.Context())
	r, err := streamBytes.Open(ctx, c, "node1", question{})
	if err != nil {
		t.Fatal(err)
	}

	cancel()
	if _, err := r.Read(make([]byte, 1)); !errors.Is(err, context.Canceled) {
		t.Errorf("after cancel: %v", err)
	}
	<-closed

	if r, err = streamBytes.Open(t.Context(), c, "node1", question{}); err != nil {
		t.Fatal(err)
	}
	r.Close()
	<-closed
}

type closing struct {
	io.ReadCloser
	told chan struct{}
}

func (c closing) Close() error {
	c.told <- struct{}{}
	return c.ReadCloser.Close()
}

func TestOneHostHasSoManyStreams(t *testing.T) {
	for role, limit := range map[node.Role]int{node.Worker: MaxStreams, node.Manager: MaxManagerStreams} {
		c := streamFor(t, role, func(context.Context, question) (io.ReadCloser, error) {
			r, _ := io.Pipe()
			return r, nil
		})
		for range limit {
			r, err := streamBytes.Open(t.Context(), c, "node1", question{})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
		}
		if _, err := streamBytes.Open(t.Context(), c, "node1", question{}); !errdefs.IsResourceExhausted(err) {
			t.Errorf("one more than %d: %v", limit, err)
		}
	}
}
