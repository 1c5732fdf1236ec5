package dial

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/minictl/minictl/cluster/network/mux"
)

// Serve is the far end of ssh. It connects in and out to the daemon: once, or as often as a client asks that offers to share
// them. Such a client is told explain's text if the daemon cannot be reached, and may try again.
func Serve(ctx context.Context, in io.Reader, out io.Writer, daemon func(context.Context) (net.Conn, error), explain func(error) string) error {
	s := server{daemon, explain}
	done := make(chan error, 1)
	go func() { done <- s.serve(ctx, bufio.NewReader(in), out) }() // nothing interrupts a read of the standard input

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type server struct {
	daemon  func(context.Context) (net.Conn, error)
	explain func(error) string
}

func (s server) serve(ctx context.Context, in *bufio.Reader, out io.Writer) error {
	if takeOffer(in) {
		return s.share(ctx, in, out)
	}

	conn, err := s.daemon(ctx)
	if err != nil {
		return err
	}
	return proxy(conn, in, out)
}

// takeOffer consumes the offer if in begins with it. It waits for no byte after the first that differs.
func takeOffer(in *bufio.Reader) bool {
	for n := 1; n <= len(offer); n++ {
		if b, _ := in.Peek(n); string(b) != offer[:n] {
			return false
		}
	}

	_, err := in.Discard(len(offer))
	return err == nil
}

// share serves streams until the client has gone.
func (s server) share(ctx context.Context, in io.Reader, out io.Writer) error {
	answer := bytes.NewBufferString(consent)
	_ = fetchGreeting(ctx, s.daemon).Write(answer) // a buffer takes all
	answer.WriteString("\r\n")
	if _, err := answer.WriteTo(out); err != nil {
		return err
	}

	session, err := newSession(carrier{output{w: out}, in}, false)
	if err != nil {
		return err
	}

	for {
		stream, err := session.Accept()
		if err != nil {
			return nil //nolint:nilerr // a client leaves without a word
		}
		go s.connect(ctx, stream)
	}
}

func (s server) connect(ctx context.Context, stream *mux.Stream) {
	defer stream.Close()

	conn, err := s.daemon(ctx)
	if err != nil {
		fmt.Fprintf(stream, "%c%s", refused, s.explain(err))
		return
	}

	_, _ = stream.Write([]byte{connected}) // if this fails, so does the rest
	if proxy(conn, stream, stream) != nil {
		_ = stream.Reset() // or a broken answer would pass for a whole one
	}
}

// proxy copies both ways until the daemon's stream ends, and closes conn. EOF on in becomes a half-close.
func proxy(conn net.Conn, in io.Reader, out io.Writer) error {
	defer conn.Close()

	go func() {
		_, err := io.Copy(heedless{conn}, in)
		if w, ok := conn.(interface{ CloseWrite() error }); ok && err == nil {
			_ = w.CloseWrite() // the other direction tells if the daemon has gone
		} else if err != nil {
			conn.Close()
		}
	}()

	if _, err := io.Copy(out, conn); err != nil {
		return fmt.Errorf("copy the daemon's stream: %w", err)
	}
	return nil
}

// heedless drops what it cannot write. A daemon that refuses an upload stops reading, and its answer must still arrive.
type heedless struct{ w io.Writer }

func (h heedless) Write(b []byte) (int, error) {
	_, _ = h.w.Write(b)
	return len(b), nil
}

// output is the standard output as a connection. A session calls only the methods below.
type output struct {
	net.Conn
	w io.Writer
}

func (o output) Write(b []byte) (int, error)    { return o.w.Write(b) }
func (output) Close() error                     { return nil }
func (output) SetWriteDeadline(time.Time) error { return nil }
