package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"

	"github.com/minictl/minictl/cluster/network/rpc"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/chunked"
)

// Handler serves other hosts' Dial.
func (p *Proxy) Handler() rpc.Handler { return stream.Handle(p.serve) }

func (p *Proxy) serve(ctx context.Context, req request) (io.ReadCloser, error) {
	server, err := p.connect(ctx, req)
	if err != nil {
		return nil, err
	}

	ours, framed := net.Pipe()
	go unframe(framed, server) // it ends when the stream is closed

	return ours, nil
}

// connect hands the API's server one end of a socket pair, on which that tells a half-close from a hang-up as it does for a
// local client. It returns the other end.
func (p *Proxy) connect(ctx context.Context, req request) (*net.UnixConn, error) {
	from, err := p.members.Member(cmp.Or(string(rpc.Peer(ctx)), "self"))
	if err != nil {
		return nil, err
	}

	self, err := p.members.Member("self")
	if err != nil {
		return nil, err
	}

	ours, servers, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("connect to this host's API: %w", err)
	}

	caller := api.Caller{Node: from.Name, User: req.User, Target: self.Name}
	if err := p.queue.Deliver(ctx, conn{servers, caller}); err != nil {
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
