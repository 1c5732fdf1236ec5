// Package login runs commands as root on another host, through the system's ssh and its configuration. All commands share one
// login and one sudo.
package login

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/docker/cli/cli/connhelper/ssh"

	"github.com/minictl/minictl/cmd/internal/cli/dial"
)

const (
	// busyTimeout is how long a command waits for the one before it. Then it gets a login of its own.
	busyTimeout = 10 * time.Second
	// sudoTimeout ends a sudo that waits for another password, because the first was good only once.
	sudoTimeout = 2 * time.Minute
)

// Session is a login to one host. If the login breaks, the next command logs in again.
type Session struct {
	User    string     // who has logged in; empty for root
	Reached netip.Addr // the host's own end of the connection

	spec     *ssh.Spec
	password string // for sudo, with its line end; empty if sudo wants none

	// open ends with Close. net/http goes on dialling after its request has ended, and Close must not wait for that login.
	open         context.Context
	cancelLogins context.CancelFunc

	mu     sync.Mutex
	shells []*shell // the last one takes the commands
}

// Check returns an error unless address has the form ssh://[USER@]HOST[:PORT].
func Check(address string) error {
	_, err := parse(address)
	return err
}

func parse(address string) (*ssh.Spec, error) {
	spec, err := ssh.ParseURL(address)
	switch {
	case !strings.Contains(address, "://"):
		return nil, fmt.Errorf("%q is not an ssh address: try ssh://%s", address, address)
	case err != nil: // the address may have a password in it
		return nil, fmt.Errorf("%w: want ssh://USER@HOST[:PORT]", err)
	case strings.Trim(spec.Path, "/") != "":
		return nil, fmt.Errorf("%q has a path: want ssh://USER@HOST[:PORT]", address)
	}
	return spec, nil
}

// Open logs in, and finds out how to become root. If sudo wants a password it calls ask, which is nil without a terminal.
func Open(ctx context.Context, address string, ask func(question string) (string, error)) (*Session, error) {
	spec, err := parse(address)
	if err != nil {
		return nil, err
	}

	s := &Session{spec: spec}
	err = s.logIn(ctx, func(sh *shell, who []string) error {
		if len(who) == 6 {
			s.Reached, _ = netip.ParseAddr(who[4]) // another server may not tell
		}
		if who[0] == "0" {
			return nil
		}

		s.User = who[1]
		return s.checkSudo(sh, address, ask)
	})
	if err != nil {
		return nil, err
	}

	s.open, s.cancelLogins = context.WithCancel(context.Background())
	return s, nil
}

// logIn adds a shell that runs as root. Before sudo it calls inspect, unless that is nil, with the words of the greeting.
func (s *Session) logIn(ctx context.Context, inspect func(sh *shell, who []string) error) error {
	conn, err := dial.StartSSH(s.spec, "sh", "-c", shellLoop)
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}

	sh := newShell(conn)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err = s.prepare(sh, inspect)
	if !stop() {
		return context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return err
	}

	s.shells = append(s.shells, sh)
	go sh.serve()
	return nil
}

func (s *Session) prepare(sh *shell, inspect func(*shell, []string) error) error {
	who, printed, err := sh.handshake()
	switch {
	case err != nil:
		return fmt.Errorf("log in: %w", err)
	case printed != "": // that would break the connections of a context
		return fmt.Errorf("log in: the shell prints %.80q by itself: make its start-up files quiet", printed)
	case len(who) < 2:
		return errors.New("log in: the host's id command does not name the user")
	}

	if inspect != nil {
		if err := inspect(sh, who); err != nil {
			return err
		}
	}
	if s.User == "" {
		return nil
	}
	return s.becomeRoot(sh)
}

// sudo returns a command that runs a script as root. With -k sudo ignores what it remembers, so it reads the password always or never.
func (s *Session) sudo(script string) []string {
	if s.password == "" {
		return []string{"sudo", "-k", "-n", "--", "sh", "-c", script}
	}
	return []string{"sudo", "-k", "-S", "-p", "", "--", "sh", "-c", script}
}

// checkSudo finds out whether sudo wants a password, and tries that.
func (s *Session) checkSudo(sh *shell, address string, ask func(string) (string, error)) error {
	if missing, err := sh.try("", "sh", "-c", "command -v sudo"); missing != nil || err != nil {
		return cmp.Or(err, fmt.Errorf("%s is not root, and the host has no sudo: log in as root", s.User))
	}

	refusal, err := sh.try("", s.sudo(":")...)
	switch {
	case refusal == nil:
		return err
	case ask == nil:
		return fmt.Errorf("become root: %w: run this on a terminal, log in as root, or let %s use sudo without a password", refusal, s.User)
	}

	password, err := ask(fmt.Sprintf("Password for sudo on %s: ", address))
	if err != nil {
		return err
	}

	s.password = password + "\n"
	if err := errors.Join(sh.try(s.password, s.sudo(":")...)); err != nil {
		return fmt.Errorf("become root: %w", err)
	}
	return nil
}

// becomeRoot replaces the user's shell with root's. Nothing follows the password until that shell has greeted, because some versions
// of sudo-rs read beyond the password's line.
func (s *Session) becomeRoot(sh *shell) error {
	timer := time.AfterFunc(sudoTimeout, func() { sh.ssh.Close() })
	sh.eval("exec " + quote(s.sudo(shellLoop)))
	sh.send(s.password)

	_, _, err := sh.handshake()
	if !timer.Stop() {
		return fmt.Errorf("become root: sudo has not answered for %s: log in as root, or let %s use sudo without a password", sudoTimeout, s.User)
	}
	if err != nil {
		return fmt.Errorf("become root: %w", err)
	}
	return nil
}

// start runs a line of sh once the previous command has ended.
func (s *Session) start(ctx context.Context, line string) (*process, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(s.open, cancel)
	defer stop()

	s.mu.Lock()
	defer s.mu.Unlock()

	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if len(s.shells) == 0 {
		return nil, net.ErrClosed
	}
	if sh := s.shells[len(s.shells)-1]; sh.acquire(ctx) {
		return sh.start(line), nil
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	if err := s.logIn(ctx, nil); err != nil {
		return nil, err
	}
	if sh := s.shells[len(s.shells)-1]; sh.acquire(ctx) {
		return sh.start(line), nil
	}
	return nil, cmp.Or(context.Cause(ctx), errLost)
}

// Run runs a command as root and returns its output. Its error is what the command, or ssh, has said. input may be nil.
func (s *Session) Run(ctx context.Context, input io.Reader, command ...string) (string, error) {
	var content bytes.Buffer
	if input != nil {
		if _, err := content.ReadFrom(input); err != nil {
			return "", err
		}
	}
	return s.Upload(ctx, &content, content.Len(), command...)
}

// Upload is like Run for an input of a known size, which is read only as fast as it is sent.
func (s *Session) Upload(ctx context.Context, input io.Reader, size int, command ...string) (string, error) {
	p, err := s.start(ctx, withInput(size, command))
	if err != nil {
		return "", err
	}

	// Only the end of the login can cut a command's input short.
	logOut := func() { p.Conn.Close() }
	stop := context.AfterFunc(ctx, logOut)
	defer stop()

	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		if sent, err := io.Copy(p, input); err != nil || sent != int64(size) {
			logOut()
		}
	})

	out, err := io.ReadAll(p)
	if err == nil {
		return string(out), nil
	}
	if exit, ok := errors.AsType[*exitError](err); ok && exit.stderr == "" {
		exit.stderr = strings.TrimSpace(string(out))
	}
	return "", cmp.Or(context.Cause(ctx), err)
}

// Script runs a POSIX sh script as root. Only its arguments show in the host's list of processes.
func (s *Session) Script(ctx context.Context, script string, args ...string) (string, error) {
	return s.Run(ctx, strings.NewReader(script), append([]string{"sh", "-s", "--"}, args...)...)
}

// Dial runs a command as root and returns its standard streams. Neither Ctrl-C nor closing them ends the command. It should end by
// itself, or the next one costs another login.
func (s *Session) Dial(ctx context.Context, command ...string) (net.Conn, error) {
	p, err := s.start(ctx, quote(command))
	if err != nil {
		return nil, err
	}
	return p, nil
}

// Dialled returns the addresses of the name that ssh connects to, as its configuration and this machine's DNS have them.
func (s *Session) Dialled(ctx context.Context) []netip.Addr {
	for line := range strings.Lines(s.ask(ctx, "-G")) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "hostname "); ok {
			found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name) // perhaps only a jump host knows the name
			for i, a := range found {
				found[i] = a.Unmap()
			}
			return found
		}
	}
	return nil
}

// Renew makes the next ssh log in anew, even if the user's configuration shares connections: those keep the groups that they
// began with. Their sessions go on.
func (s *Session) Renew(ctx context.Context) { s.ask(ctx, "-O", "stop") }

// Close logs out.
func (s *Session) Close() {
	s.cancelLogins()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sh := range s.shells {
		sh.ssh.Close()
	}
	s.shells = nil
}

// ask runs ssh with flags that keep it on this machine. It returns "" on failure.
func (s *Session) ask(ctx context.Context, flags ...string) string {
	out, _ := exec.CommandContext(ctx, "ssh", append(flags, s.spec.Args()...)...).Output()
	return string(out)
}
