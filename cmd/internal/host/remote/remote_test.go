package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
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
	proxy *Proxy
	down  bool
	fails error
}

func (h *oneHost) Member(ref string) (cluster.Member, error) {
	if ref != "self" && ref != "id1" {
		return cluster.Member{}, apierror.NotFound("node %s not found", ref)
	}
	return cluster.Member{Node: cluster.Node{ID: "id1", Name: "host1"}, Alive: !h.down}, nil
}

func (h *oneHost) PatienceWith(cluster.NodeID, time.Duration) time.Duration { return time.Hour }

func (h *oneHost) Duplex(ctx context.Context, _ cluster.NodeID, _ string, request any) (io.ReadWriteCloser, error) {
	if h.fails != nil {
		return nil, h.fails
	}
	body, _ := json.Marshal(request)
	r, err := h.proxy.Serve(ctx, body)
	if err != nil {
		return nil, err
	}
	return r.(io.ReadWriteCloser), nil
}

// connect returns both ends of a connection.
func connect(t *testing.T) (client *chunked.Conn, server conn) {
	t.Helper()
	h := &oneHost{}
	h.proxy = New(h, h)

	accepted := make(chan net.Conn, 1)
	go func() {
		c, _ := h.proxy.Listener().Accept()
		accepted <- c
	}()

	stream, name, err := h.proxy.Dial(t.Context(), "id1", "uid 7")
	if err != nil || name != "host1" {
		t.Fatalf("dial: %q, %v", name, err)
	}

	client, server = chunked.New(stream.(net.Conn), stream), (<-accepted).(conn)
	t.Cleanup(func() { client.Close(); server.Close() })
	return client, server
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
	client, server := connect(t)
	if got, want := server.Caller(), (api.Caller{Node: "host1", User: "uid 7"}); got != want {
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

	client.Close()
	if !hungUp(t, server, time.Minute) {
		t.Error("the server does not notice that its client is gone")
	}
}

func TestAnEarlyAnswerArrives(t *testing.T) {
	client, server := connect(t)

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
