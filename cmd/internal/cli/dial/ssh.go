package dial

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/docker/cli/cli/connhelper/commandconn"
	"github.com/docker/cli/cli/connhelper/ssh"

	"github.com/minictl/minictl/cluster/network/mux"
)

// silence is how long a login may leave a new connection unanswered, and send nothing else, before another takes its place.
const silence = 30 * time.Second

// sshDialer runs "minictl system dial-stdio" on the other host, as docker's client runs docker's, but only once for all
// connections: a login may cost the user a password or a touch of a key.
type sshDialer struct {
	ssh func() (halfCloser, error) // starts the program

	mu      sync.Mutex
	latest  *login
	program halfCloser // the ssh of the latest login
	closed  bool
}

// newSSHDialer uses the user's own ssh configuration, keys and agent. A path in the URL names the daemon's socket on the host.
func newSSHDialer(address string, batch bool, flags ...string) (*sshDialer, error) {
	spec, err := ssh.ParseURL(address)
	if err != nil {
		return nil, err
	}

	remote := []string{"minictl", "system", "dial-stdio"}
	if strings.Trim(spec.Path, "/") != "" {
		remote = []string{"minictl", "--host=unix://" + spec.Path, "system", "dial-stdio"}
	}

	args, err := sshArgs(spec, flags, remote...)
	if err != nil {
		return nil, err
	}

	return &sshDialer{ssh: func() (halfCloser, error) { return startSSH(batch, args) }}, nil
}

// sshArgs returns the arguments with which ssh runs a remote command. flags win over the usual options.
func sshArgs(spec *ssh.Spec, flags []string, remote ...string) ([]string, error) {
	// Keep-alives hold a quiet login open through routers, and end one whose network has gone after a minute.
	usual := []string{
		"-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=4",
		"-o", "ConnectTimeout=30", "-o", "RemoteCommand=none", "-T",
	}
	return spec.Command(slices.Concat(flags, usual), remote...)
}

// StartSSH runs a remote command, and returns its standard streams. ssh may ask the user until its first output. RemoteError
// says why it has ended.
func StartSSH(spec *ssh.Spec, remote ...string) (net.Conn, error) {
	args, err := sshArgs(spec, nil, remote...)
	if err != nil {
		return nil, err
	}
	return startSSH(false, args)
}

func startSSH(batch bool, args []string) (halfCloser, error) {
	if !batch && hasTerminal() {
		return startAtTerminal("ssh", args...)
	}

	c, err := commandconn.New(context.Background(), "ssh", args...)
	if err != nil {
		return nil, err
	}
	return c.(halfCloser), nil
}

func (d *sshDialer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := d.connect(ctx)
	if err != nil && ctx.Err() == nil {
		err = &net.OpError{Op: "dial", Net: "ssh", Err: err}
	}
	return conn, err
}

func (d *sshDialer) connect(ctx context.Context) (net.Conn, error) {
	switch l, err := d.awaitLogin(ctx); {
	case err != nil:
		return nil, err
	case l.session != nil:
		return l.open(ctx)
	case !l.taken.Swap(true):
		return sshConn{l.plain}, nil
	}

	conn, err := d.ssh()
	if err != nil {
		return nil, err
	}
	return sshConn{conn}, nil
}

// ping returns nil if the daemon takes connections.
func (d *sshDialer) ping(ctx context.Context) error {
	conn, err := d.connect(ctx)
	if err == nil {
		conn.Close()
	}
	return err
}

func (d *sshDialer) awaitLogin(ctx context.Context) (*login, error) {
	l := d.login()
	select {
	case <-l.done:
		return l, l.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (d *sshDialer) startProgram() (_ halfCloser, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.closed {
		return nil, net.ErrClosed
	}
	d.program, err = d.ssh()
	return d.program, err
}

// hasPrompted reports whether ssh is known to have asked the user something.
func (d *sshDialer) hasPrompted() bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	p, ok := d.program.(interface{ hasPrompted() bool })
	return ok && p.hasPrompted()
}

// close ends the latest login, and allows no other.
func (d *sshDialer) close() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.closed = true
	if d.program != nil {
		go d.program.Close() // it waits for a jump host's ssh, which may still be connecting
	}
}

// login returns the latest login, or starts another if that is of no more use. No caller's context ends it, since others wait too.
func (d *sshDialer) login() *login {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.latest == nil || d.latest.spent() {
		l := &login{done: make(chan struct{})}
		go func() {
			defer close(l.done)
			l.err = l.start(d.startProgram)
			l.ended = time.Now()
		}()
		d.latest = l
	}
	return d.latest
}

// login is one run of ssh. Once done is closed, it has an error, a session or a plain connection.
type login struct {
	done  chan struct{}
	ended time.Time
	err   error

	greeting     []byte // nil if there was none
	greetingUsed atomic.Bool

	session *mux.Session
	silent  atomic.Bool // the session is left to its streams, for which the network may yet return

	plain halfCloser // to a program that cannot share a login
	taken atomic.Bool
}

func (l *login) start(ssh func() (halfCloser, error)) error {
	conn, err := ssh()
	if err != nil {
		return err
	}

	_, _ = io.WriteString(conn, offer) // if ssh has exited, only reading tells why
	in := bufio.NewReader(conn)
	answer, err := http.ReadResponse(in, &http.Request{Method: http.MethodHead})
	if err != nil {
		conn.Close()
		return err
	}
	defer answer.Body.Close()

	switch {
	case answer.StatusCode == http.StatusSwitchingProtocols:
		l.greeting = greetingIn(answer.Header)
		l.session, err = newSession(carrier{conn, in}, true)
	case answer.Close:
		l.taken.Store(true)
		conn.Close()
	default:
		l.plain = conn
	}
	return err
}

func (l *login) spent() bool {
	select {
	case <-l.done:
	default:
		return false
	}

	if l.err != nil {
		return time.Since(l.ended) > refusalTTL
	}
	return l.session != nil && (l.session.Closed() || l.silent.Load())
}

// hasFreshGreeting reports whether the daemon has answered a moment ago.
func (l *login) hasFreshGreeting() bool {
	return l.greeting != nil && time.Since(l.ended) < greetingTTL
}

// takeGreeting returns the greeting for a command's first ping, and nil for later ones, which ask whether the daemon is still there.
func (l *login) takeGreeting() []byte {
	if l.greetingUsed.Swap(true) {
		return nil
	}
	return l.greeting
}

// open returns a stream that the other end has connected to the daemon, or an eager one.
func (l *login) open(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go l.watch(ctx, cancel)

	s, err := l.session.Open(ctx)
	if err == nil {
		conn := &stream{Stream: s}
		eager := newEagerConn(conn, func() error { return brokenIfEnded(conn.awaitDaemon()) })
		if l.hasFreshGreeting() {
			return newGreetedConn(eager, l.takeGreeting), nil
		}
		if isEager(ctx) {
			return eager, nil
		}

		stop := context.AfterFunc(ctx, func() { conn.Close() })
		if err = conn.awaitDaemon(); stop() && err == nil {
			return conn, nil
		}
		conn.Close()
	}

	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return nil, broken(err)
}

// watch gives the session up if nothing arrives while a connection waits, as after a laptop has changed networks.
func (l *login) watch(ctx context.Context, giveUp func(error)) {
	for wait := silence; wait > 0; wait = silence - time.Since(l.session.Heard()) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}

	l.silent.Store(true)
	giveUp(&sshError{"the host has stopped answering"})
}

type halfCloser interface {
	net.Conn
	CloseRead() error
	CloseWrite() error
}

// sshConn makes Write report why ssh exited. The underlying connection reports that only from Read.
type sshConn struct{ halfCloser }

func (c sshConn) Write(b []byte) (int, error) {
	n, err := c.halfCloser.Write(b)
	if errors.Is(err, syscall.EPIPE) {
		if _, why := c.Read(make([]byte, 1)); why != nil {
			err = why
		}
	}
	return n, err
}

// sshError says why a shared login cannot reach the daemon, or no longer does.
type sshError struct{ text string }

func (e *sshError) Error() string { return e.text }

// broken replaces a session's error, which may wrap io.EOF and so pass for the end of a stream.
func broken(err error) error {
	text, _ := RemoteError(err)
	return &sshError{cmp.Or(text, "lost the connection")}
}

func brokenIfEnded(err error) error {
	if errors.Is(err, io.EOF) {
		return broken(err)
	}
	return err
}

// SocketDenied is what minictl prints if the user may not open the daemon's socket. Through ssh, a client gets only those words.
const SocketDenied = "permission denied: use sudo"

// isDenied reports whether a host has answered, and does not let this user in. Only ssh's words tell that from an outage.
func isDenied(err error) bool {
	if err == nil {
		return false
	}
	said, _ := RemoteError(err)
	denials := []string{"Permission denied (", "Too many authentication failures", SocketDenied}
	return slices.ContainsFunc(denials, func(denial string) bool { return strings.Contains(said, denial) })
}

// Lost reports whether err means that the way to a daemon, through ssh or another host, has failed.
func Lost(err error) bool {
	_, node := errors.AsType[*NodeError](err)
	_, login := errors.AsType[*sshError](err)
	return node || login
}

// RemoteError extracts what ssh or the remote minictl has said from a connection error, as one line.
func RemoteError(err error) (string, bool) {
	if e, ok := errors.AsType[*sshError](err); ok {
		return e.text, true
	}

	_, stderr, ok := strings.Cut(err.Error(), "stderr=")
	return oneLine(stderr), ok
}

func oneLine(stderr string) string {
	var lines []string
	for line := range strings.Lines(stderr) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "minictl: "))
		if line != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}
