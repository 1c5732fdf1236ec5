package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
)

// oneHost is a cluster in which every stream leads back to its proxy, unless it fails.
type oneHost struct {
	proxy *Proxy
	down  bool
	fails error
}

func newHost() *oneHost {
	h := &oneHost{}
	h.proxy = New(h, h)
	return h
}

func (h *oneHost) Member(ref string) (cluster.Member, error) {
	if ref != "self" && ref != "id1" {
		return cluster.Member{}, apierror.NotFound("node %s not found", ref)
	}
	return cluster.Member{Node: cluster.Node{ID: "id1", Name: "host1"}, State: map[bool]cluster.State{true: cluster.Up}[!h.down]}, nil
}

func (h *oneHost) ScaleTimeoutFor(cluster.NodeID, time.Duration) time.Duration { return time.Hour }

func (h *oneHost) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	if h.fails != nil {
		return nil, h.fails
	}
	return rpc.Handlers{h.proxy.Handler()}.Send(ctx, to, r)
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

func TestHalfCloseIsNoHangUp(t *testing.T) {
	const user = "uid 7"
	client, server := newHost().connect(t, user)
	if got, want := server.Caller(), (api.Caller{Node: "host1", User: user, Target: "host1"}); got != want {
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

	io.WriteString(server, "unread")
	client.Close()
	if !hungUp(t, server, time.Minute) {
		t.Error("the server does not notice that its client is gone")
	}
}

func TestAnEarlyAnswerArrives(t *testing.T) {
	client, server := newHost().connect(t, "")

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
