package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
)

// Serve is the cluster.StreamFunc of Stream.
func (p *Proxy) Serve(ctx context.Context, body json.RawMessage) (io.ReadCloser, error) {
	server, err := p.connect(ctx, body)
	if err != nil {
		return nil, err
	}

	stream, framed := net.Pipe()
	go unframe(framed, server) // it ends when the stream is closed

	return stream, nil
}

// ServeLine is the cluster.StreamFunc of LineStream.
func (p *Proxy) ServeLine(ctx context.Context, body json.RawMessage) (io.ReadCloser, error) {
	server, err := p.connect(ctx, body)
	if err != nil {
		return nil, err
	}

	stream, ours := net.Pipe()
	go p.carry(context.WithoutCancel(ctx), newLine(ours), server) // it ends when the stream is closed

	return stream, nil
}

// carry serves a line's connections, of which server has the first.
func (p *Proxy) carry(ctx context.Context, l *line, server *net.UnixConn) {
	defer l.Close()

	for {
		framed := l.frame()
		unframe(framed, server)
		_ = framed.CloseWrite() // on a broken line, the read below fails too

		body, err := l.in.ReadSlice('\n')
		if err != nil {
			return
		}
		if server, err = p.connect(ctx, body); err != nil {
			return // the manager learns why on a new line
		}
		_, _ = io.WriteString(l, ack)
	}
}

// connect hands the API's server one end of a socket pair, on which that tells a half-close from a hang-up as it does for a
// local client. It returns the other end.
func (p *Proxy) connect(ctx context.Context, body json.RawMessage) (*net.UnixConn, error) {
	var req request
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, fmt.Errorf("read the request for this host's API: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	from, err := p.members.Member(cmp.Or(string(cluster.Caller(ctx)), "self"))
	if err != nil {
		return nil, err
	}

	ours, servers, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("connect to this host's API: %w", err)
	}

	if err := p.queue.Deliver(ctx, conn{servers, api.Caller{Node: from.Name, User: req.User}}); err != nil {
		ours.Close()
		servers.Close()
		return nil, apierror.Unavailable("its daemon is stopping")
	}
	return ours, nil
}

// conn is the server's end of a connection from another host.
type conn struct {
	*net.UnixConn
	caller api.Caller
}

// Caller says who is at the other end.
func (c conn) Caller() api.Caller { return c.caller }

// unframe copies between a client and the server until the client hangs up.
func unframe(framed io.ReadWriter, server *net.UnixConn) {
	client := chunked.NewStream(framed, framed)

	var wg sync.WaitGroup
	wg.Go(func() {
		if _, err := io.Copy(client, server); errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) {
			server.Close() // the copy below may be waiting for a process that reads nothing
			return
		}
		_ = client.CloseWrite() // also after a reset, with which a server ends that has answered without reading it all
	})

	if _, err := io.Copy(server, client); err == nil {
		_ = server.CloseWrite()
	}
	_, _ = io.Copy(io.Discard, framed) // the answer may still be on its way

	server.Close()
	wg.Wait()
}

func socketPair() (a, b *net.UnixConn, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}

	var ends [2]*os.File
	for i, fd := range fds {
		ends[i] = os.NewFile(uintptr(fd), "socket pair")
		defer ends[i].Close() // FileConn makes a copy
	}

	first, err := net.FileConn(ends[0])
	if err != nil {
		return nil, nil, err
	}
	second, err := net.FileConn(ends[1])
	if err != nil {
		return nil, nil, errors.Join(err, first.Close())
	}
	return first.(*net.UnixConn), second.(*net.UnixConn), nil
}
