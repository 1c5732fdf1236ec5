package wire

import (
	"context"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// Client is the daemon's end of a proxy's control socket. Its calls take turns. After one has failed, the next connects again.
type Client struct {
	path       string
	closed     context.Context
	markClosed context.CancelFunc

	callLock  chan struct{} // holds a token during a call, and guards what follows
	conn      *net.UnixConn // nil after a failure
	sentTable Table         // what conn has carried
}

// Dial connects to the proxy that has made the socket at path.
func Dial(path string) (*Client, error) {
	conn, err := connect(path)
	if err != nil {
		return nil, err
	}

	c := &Client{path: path, conn: conn, callLock: make(chan struct{}, 1)}
	c.closed, c.markClosed = context.WithCancel(context.Background())
	return c, nil
}

// connect follows no link at path, which the proxy may have put there, and takes a path of any length.
func connect(path string) (*net.UnixConn, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "connect to", Path: path, Err: err}
	}
	defer unix.Close(fd)

	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: fmt.Sprintf("/proc/self/fd/%d", fd)})
	if err != nil {
		return nil, &os.PathError{Op: "connect to", Path: path, Err: err}
	}
	return conn, nil
}

// Set replaces the proxy's table, and sends only what has changed. When it returns, no new request goes to a replica that t lacks.
// The idle connections to it are closed, and the others will be when their requests end.
func (c *Client) Set(ctx context.Context, t Table) error {
	_, err := c.call(ctx, callSet, func(m *message) {
		m.Change = diffTables(c.sentTable, t)
		c.sentTable = m.Change.apply(c.sentTable)
	})
	return err
}

// Listen makes the proxy accept on these TCP listeners, instead of those that it has. The caller still closes the files.
func (c *Client) Listen(ctx context.Context, plain, secure []*os.File) error {
	_, err := c.call(ctx, callListen, func(m *message) { m.setListeners(plain, secure) })
	return err
}

// Listeners returns what the proxy accepts on: nothing before Listen and after Retire. They are TCP listeners, whose addresses the caller
// checks, and which it closes.
func (c *Client) Listeners(ctx context.Context) (plain, secure []*os.File, err error) {
	answer, err := c.call(ctx, callListeners, nil)
	if err != nil {
		return nil, nil, err
	}

	plain, secure = answer.listeners()
	return plain, secure, nil
}

// Counts returns those of the routes that the proxy has now. Each has a Latency for all Buckets and beyond.
func (c *Client) Counts(ctx context.Context) ([]Counts, error) {
	answer, err := c.call(ctx, callCounts, nil)
	if err != nil {
		return nil, err
	}
	return answer.Counts, nil
}

// Retire returns when the proxy has closed its listeners. It finishes what it has, and exits. Until then it still needs Set.
func (c *Client) Retire(ctx context.Context) error {
	_, err := c.call(ctx, callRetire, nil)
	return err
}

// Close ends the calls that are under way. The proxy goes on.
func (c *Client) Close() error {
	c.markClosed()

	c.callLock <- struct{}{}
	defer func() { <-c.callLock }()
	c.disconnect()
	return nil
}

func (c *Client) disconnect() {
	if c.conn != nil {
		c.conn.Close()
	}
	c.conn, c.sentTable = nil, Table{}
}

// call lets fill complete the message, when it has its turn.
func (c *Client) call(ctx context.Context, name string, fill func(*message)) (*message, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closed, cancel)()

	select {
	case c.callLock <- struct{}{}:
		defer func() { <-c.callLock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("proxy: %s: %w", name, ctx.Err())
	}
	if c.closed.Err() != nil {
		return nil, fmt.Errorf("proxy: %s: %w", name, net.ErrClosed)
	}

	m := &message{Call: name}
	if fill != nil {
		fill(m)
	}
	answer, err := c.roundTrip(ctx, m)
	if err != nil {
		c.disconnect()
		return nil, fmt.Errorf("proxy: %s: %w", name, err)
	}
	return answer, nil
}

func (c *Client) roundTrip(ctx context.Context, m *message) (answer *message, err error) {
	if c.conn == nil {
		if c.conn, err = connect(c.path); err != nil {
			return nil, err
		}
	}

	conn := c.conn
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	if err = m.write(conn); err == nil {
		answer, err = readMessage(conn, maxResponseBytes)
	}

	switch {
	case !stop():
		err = ctx.Err()
	case err == nil && answer.Error != "":
		err = fmt.Errorf("it answers %.200q", answer.Error)
	}
	if answer != nil && (err != nil || m.Call != callListeners) {
		answer.closeFiles()
	}
	return answer, err
}
