package dial

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// pipeEnd is an end of net.Pipe that passes for ssh. While mute, it loses what is written.
type pipeEnd struct {
	net.Conn
	mute atomic.Bool
}

func (*pipeEnd) CloseRead() error  { return nil }
func (*pipeEnd) CloseWrite() error { return nil }

func (p *pipeEnd) Write(b []byte) (int, error) {
	if p.mute.Load() {
		return len(b), nil
	}
	return p.Conn.Write(b)
}

// farHost runs a program for each login. Its daemon echoes.
type farHost struct {
	sshDialer
	logins []*pipeEnd
	down   atomic.Bool
}

func newFarHost(t *testing.T, program func(*farHost, net.Conn)) *farHost {
	t.Helper()
	h := new(farHost)
	h.ssh = func() (halfCloser, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close() })
		go func() {
			defer far.Close()
			program(h, far)
		}()

		h.logins = append(h.logins, &pipeEnd{Conn: near})
		return h.logins[len(h.logins)-1], nil
	}
	return h
}

func (h *farHost) dialStdio(stdio net.Conn) {
	_ = Serve(context.Background(), stdio, stdio, func(context.Context) (net.Conn, error) {
		if h.down.Load() {
			return nil, errors.New("is it running?")
		}

		near, far := net.Pipe()
		go func() {
			defer far.Close()
			io.CopyN(far, far, int64(len(message)))
		}()
		return near, nil
	}, error.Error)
}

const message = "there and back"

func (h *farHost) echo(t *testing.T) {
	t.Helper()
	conn, err := h.dial(t.Context(), "", "")
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()

	io.WriteString(conn, message)
	if got, err := io.ReadAll(conn); string(got) != message || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
}

func (h *farHost) wantLogins(t *testing.T, want int) {
	t.Helper()
	if len(h.logins) != want {
		t.Errorf("%d logins, want %d", len(h.logins), want)
	}
}

func TestConnectionsShareALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFarHost(t, (*farHost).dialStdio)
		var all sync.WaitGroup
		for range 300 {
			all.Go(func() { h.echo(t) })
		}
		all.Wait()

		h.down.Store(true)
		_, err := h.dial(t.Context(), "", "")
		if text, _ := RemoteError(err); text != "is it running?" {
			t.Errorf("while the daemon restarts: %v", err)
		}

		h.down.Store(false)
		h.echo(t)
		h.wantLogins(t, 1)
	})
}

func TestBrokenLoginIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFarHost(t, (*farHost).dialStdio)
		conn, err := h.dial(t.Context(), "", "")
		if err != nil {
			t.Fatal(err)
		}

		h.logins[0].Close()
		if _, err := conn.Read(make([]byte, 1)); !Lost(err) || errors.Is(err, io.EOF) {
			t.Errorf("a read of the broken session: %v", err)
		}
		h.echo(t)
		h.wantLogins(t, 2)

		h.logins[1].mute.Store(true)
		if _, err := h.dial(t.Context(), "", ""); !Lost(err) {
			t.Errorf("a dial of the silent session: %v", err)
		}
		h.echo(t)
		h.wantLogins(t, 3)
	})
}

// An older minictl and docker pass the offer on to the daemon.
func TestLoginThatCannotBeShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFarHost(t, func(_ *farHost, stdio net.Conn) {
			in := bufio.NewReader(stdio)
			if first, _ := in.Peek(4); string(first) == "HEAD" {
				http.ReadRequest(in)
				io.WriteString(stdio, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
			}
			io.CopyN(stdio, in, int64(len(message)))
		})

		h.echo(t)
		h.wantLogins(t, 1)
		h.echo(t)
		h.wantLogins(t, 2)
	})
}

// moby's client dials three times before it gives up.
func TestRefusedLoginIsNotRepeatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFarHost(t, func(*farHost, net.Conn) {})
		for range 3 {
			if _, err := h.dial(t.Context(), "", ""); err == nil {
				t.Error("connected")
			}
		}
		h.wantLogins(t, 1)
	})
}

// Whatever is not the offer reaches the daemon whole.
func FuzzTakeOffer(f *testing.F) {
	for _, seed := range []string{"", offer, offer + "more", offer[:20], "HEAD /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, sent []byte) {
		in := bufio.NewReader(bytes.NewReader(sent))
		taken := takeOffer(in)
		rest, _ := io.ReadAll(in)

		if want, offered := strings.CutPrefix(string(sent), offer); taken != offered || string(rest) != want {
			t.Errorf("taken %t, left %q", taken, rest)
		}
	})
}

func TestEagerConnectionSaysWhyItWasRefused(t *testing.T) {
	d := &sshDialer{ssh: func() (halfCloser, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close() })
		noDaemon := func(context.Context) (net.Conn, error) { return nil, errors.New("is it running?") }
		go Serve(t.Context(), far, far, noDaemon, error.Error)
		return &pipeEnd{Conn: near}, nil
	}}

	for range 200 { // the refusal races with the request
		var info struct{}
		err := getJSON(WithoutHandshakes(t.Context()), d.connect, "/info", &info)
		if said, _ := RemoteError(err); said != "is it running?" {
			t.Fatal(err)
		}
	}
}
