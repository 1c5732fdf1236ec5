package dial

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// A greeting is the daemon's answer to a ping, which Serve sends along with its consent. It saves most commands two of their five
// round trips: it shows that the daemon takes connections, and it answers the ping with which moby's client begins.

const (
	// greetingTimeout is how long Serve waits for the daemon. Without a greeting, the client finds out for itself what is wrong.
	greetingTimeout = 500 * time.Millisecond
	// greetingTTL is how long a client relies on a greeting.
	greetingTTL = time.Second
)

const (
	pingLine = "HEAD /_ping HTTP/1.1\r\n"
	// versionHeader is in every daemon's answer to a ping.
	versionHeader = "Api-Version"
)

// fetchGreeting returns the header of the daemon's answer to a ping, or nil.
func fetchGreeting(ctx context.Context, daemon connectFunc) http.Header {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	defer cancel()

	conn, err := daemon(ctx)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { conn.Close() })

	if _, err := io.WriteString(conn, pingLine+"Host: minictl.invalid\r\n\r\n"); err != nil {
		return nil
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: http.MethodHead})
	if err != nil {
		return nil
	}
	defer answer.Body.Close()

	if answer.StatusCode != http.StatusOK {
		return nil
	}
	return answer.Header
}

// greetingIn returns the greeting that came with a consent, as the bytes of an answer to a ping, or nil.
func greetingIn(consent http.Header) []byte {
	if consent.Get(versionHeader) == "" {
		return nil
	}
	answer := bytes.NewBufferString("HTTP/1.1 200 OK\r\n")
	_ = consent.WriteSubset(answer, map[string]bool{"Connection": true, "Upgrade": true}) // a buffer takes all
	answer.WriteString("\r\n")
	return answer.Bytes()
}

// greetedConn answers its first request with the greeting, if that request is a ping. moby's client cannot be given a ping's
// answer in any other way.
type greetedConn struct {
	duplex
	takeGreeting func() []byte

	choose  sync.Once
	chosen  chan struct{} // closed once answers is set
	answers io.Reader
}

func newGreetedConn(conn duplex, takeGreeting func() []byte) net.Conn {
	return &greetedConn{duplex: conn, takeGreeting: takeGreeting, chosen: make(chan struct{})}
}

// begin chooses what Read returns, by the connection's first bytes. It reports whether the greeting answers them.
func (c *greetedConn) begin(request []byte) (isAnswered bool) {
	c.choose.Do(func() {
		defer close(c.chosen)
		c.answers = c.duplex
		isPing := bytes.HasPrefix(request, []byte(pingLine)) && bytes.HasSuffix(request, []byte("\r\n\r\n"))
		if !isPing {
			return
		}
		if greeting := c.takeGreeting(); greeting != nil {
			c.answers = io.MultiReader(bytes.NewReader(greeting), c.duplex)
			isAnswered = true
		}
	})
	return isAnswered
}

func (c *greetedConn) Write(b []byte) (int, error) {
	if c.begin(b) {
		return len(b), nil
	}
	return c.duplex.Write(b)
}

func (c *greetedConn) Read(b []byte) (int, error) {
	<-c.chosen
	return c.answers.Read(b)
}

func (c *greetedConn) CloseWrite() error {
	c.begin(nil)
	return c.duplex.CloseWrite()
}

func (c *greetedConn) Close() error {
	c.begin(nil)
	return c.duplex.Close()
}
