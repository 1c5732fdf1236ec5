package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
)

// oneHost is a cluster in which every stream leads back to its proxy, unless it fails.
type oneHost struct {
	proxy   *Proxy
	down    bool
	fails   error
	old     bool // it has no lines
	streams []io.Closer
}

func newHost(t *testing.T) *oneHost {
	h := &oneHost{}
	h.proxy = New(h, h)
	t.Cleanup(h.cut)
	return h
}

// cut ends all streams, as a demotion or a restart does.
func (h *oneHost) cut() {
	for _, s := range h.streams {
		s.Close()
	}
}

func (h *oneHost) Member(ref string) (cluster.Member, error) {
	if ref != "self" && ref != "id1" {
		return cluster.Member{}, apierror.NotFound("node %s not found", ref)
	}
	return cluster.Member{Node: cluster.Node{ID: "id1", Name: "host1"}, Alive: !h.down}, nil
}

func (h *oneHost) PatienceWith(cluster.NodeID, time.Duration) time.Duration { return time.Hour }

func (h *oneHost) Duplex(ctx context.Context, _ cluster.NodeID, name string, request any) (io.ReadWriteCloser, error) {
	serve := h.proxy.ServeLine
	switch {
	case h.fails != nil:
		return nil, h.fails
	case name == Stream:
		serve = h.proxy.Serve
	case h.old:
		return nil, errdefs.ErrNotImplemented
	}

	body, _ := json.Marshal(request)
	r, err := serve(ctx, body)
	if err != nil {
		return nil, err
	}
	h.streams = append(h.streams, r)
	return r.(io.ReadWriteCloser), nil
}

// client is the near end of a connection.
type client struct {
	*chunked.Stream
	io.Closer
}

// connect returns both ends of a connection.
func (h *oneHost) connect(t *testing.T, user string) (client, conn) {
	t.Helper()
	accepted := make(chan net.Conn, 1)
	go func() {
		c, _ := h.proxy.Listener().Accept()
		accepted <- c
	}()

	stream, name, err := h.proxy.Dial(t.Context(), "id1", user)
	if err != nil || name != "host1" {
		t.Fatalf("dial: %q, %v", name, err)
	}

	near, server := client{chunked.NewStream(stream, stream), stream}, (<-accepted).(conn)
	t.Cleanup(func() { server.Close(); near.Close() })
	return near, server
}

// hungUp waits for the sign by which the API's server knows that its client is gone.
func hungUp(t *testing.T, c conn, wait time.Duration) (gone bool) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	_ = raw.Control(func(fd uintptr) {
		n, err := 0, error(unix.EINTR)
		for errors.Is(err, unix.EINTR) {
			n, err = unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, int(wait.Milliseconds()))
		}
		gone = n > 0
	})
	return gone
}

// talk takes a connection through a half-close to its hang-up.
func (h *oneHost) talk(t *testing.T, user string) {
	t.Helper()
	client, server := h.connect(t, user)
	if got, want := server.Caller(), (api.Caller{Node: "host1", User: user}); got != want {
		t.Errorf("the caller is %+v", got)
	}

	io.WriteString(client, "input")
	client.CloseWrite()
	if got, err := io.ReadAll(server); string(got) != "input" || err != nil || hungUp(t, server, 0) {
		t.Fatalf("the server reads %q, %v, or has lost its client", got, err)
	}

	io.WriteString(server, "output")
	got := make([]byte, len("output"))
	if _, err := io.ReadFull(client, got); string(got) != "output" {
		t.Fatalf("the client reads %q, %v", got, err)
	}

	io.WriteString(server, "unread, and not for the next client")
	client.Close()
	if !hungUp(t, server, time.Minute) {
		t.Error("the server does not notice that its client is gone")
	}
}

func TestConnectionsShareALine(t *testing.T) {
	h := newHost(t)
	for _, user := range []string{"uid 7", "uid 8", "uid 9"} {
		h.talk(t, user)
	}
	if len(h.streams) != 1 {
		t.Errorf("%d streams", len(h.streams))
	}

	h.cut()
	h.talk(t, "uid 7")

	h.cut()
	h.fails = fmt.Errorf("only managers may: %w", errdefs.ErrPermissionDenied)
	if _, _, err := h.proxy.Dial(t.Context(), "id1", ""); err == nil || !strings.Contains(err.Error(), "only managers") {
		t.Errorf("after a demotion: %v", err)
	}
}

func TestOlderHost(t *testing.T) {
	h := newHost(t)
	h.old = true
	h.talk(t, "uid 7")
}

// farEnd is a line's stream that knows only whether it is closed.
type farEnd struct {
	io.ReadWriter
	closed atomic.Bool
}

func (f *farEnd) Close() error { f.closed.Store(true); return nil }

func TestIdleLinesAreFewAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle := &New(nil, nil).idle
		var ends [maxIdle + 1]farEnd
		for i := range ends {
			idle.put("id1", newLine(&ends[i]))
		}

		synctest.Wait()
		if !ends[0].closed.Load() || ends[1].closed.Load() || idle.take("id2") != nil || idle.take("id1") == nil {
			t.Error("want all but the oldest kept, for their own host")
		}

		<-time.After(idleTime + time.Second)
		if !ends[1].closed.Load() || ends[maxIdle].closed.Load() || idle.take("id1") != nil {
			t.Error("want all closed but the one in use")
		}
	})
}

func TestHangUpOnASilentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		l := newLine(near)
		c := &lineConn{Stream: l.frame(), line: l, patience: time.Second, keep: func(*line) { t.Error("the line is kept") }}

		c.Close()
		if _, err := far.Read(make([]byte, 1)); err == nil {
			t.Error("the line is open")
		}
	})
}

func TestAnEarlyAnswerArrives(t *testing.T) {
	client, server := newHost(t).connect(t, "")

	go func() {
		server.Read(make([]byte, 1))
		io.WriteString(server, "refused")
		server.Close()
	}()

	sent := make(chan error, 1)
	go func() {
		_, err := io.WriteString(client, strings.Repeat("x", 4<<20)) // more than any buffer on the way
		sent <- err
	}()

	if got, err := io.ReadAll(client); string(got) != "refused" || err != nil {
		t.Errorf("the client reads %q, %v", got, err)
	}
	if err := <-sent; err != nil {
		t.Errorf("the upload: %v", err)
	}
}

func TestDialSaysWhatIsWrong(t *testing.T) {
	for want, h := range map[string]*oneHost{
		"node host1 or its daemon is down":        {down: true},
		"upgrade its minictl":                     {fails: fmt.Errorf("api: no such stream: %w", errdefs.ErrNotImplemented)},
		"the daemon of node host1 is not running": {fails: fmt.Errorf("dial: %w", syscall.ECONNREFUSED)},
		"node host1 does not answer":              {fails: fmt.Errorf("dial: %w", context.DeadlineExceeded)},
		"cannot reach node host1: only managers":  {fails: fmt.Errorf("only managers may: %w", errdefs.ErrPermissionDenied)},
		"node host1: its daemon is stopping":      {},
	} {
		h.proxy = New(h, h)
		h.proxy.Listener().Close()

		if _, _, err := h.proxy.Dial(t.Context(), "id1", ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
