// Package login runs commands as root on another host, through the system's ssh and its configuration. Where ssh can share a
// connection, that costs the user one login.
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
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/connhelper/commandconn"
	"github.com/docker/cli/cli/connhelper/ssh"

	"github.com/minictl/minictl/cmd/internal/cli/dial"
)

// Session is a login to one host.
type Session struct {
	User    string     // who has logged in; empty for root
	Reached netip.Addr // the host's own end of the connection

	spec     *ssh.Spec
	dir      string   // has the socket of the shared connection; empty if there is none
	sudo     []string // precedes each command
	password string   // with its line end; precedes each command's input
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
func Open(ctx context.Context, address string, ask func(question string) (string, error)) (_ *Session, err error) {
	s := new(Session)
	if s.spec, err = parse(address); err != nil {
		return nil, err
	}

	if runtime.GOOS != "windows" { // whose ssh has no ControlMaster
		if s.dir, err = os.MkdirTemp("", "minictl-"); err != nil {
			return nil, err
		}
	}

	defer func() {
		if err != nil {
			s.Close()
		}
	}()

	out, err := s.Run(ctx, nil, "sh", "-c", `echo "$(id -u) $(id -un) $SSH_CONNECTION"`)
	if err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}

	who := strings.Fields(out)
	if len(who) < 2 || strings.Count(out, "\n") != 1 {
		return nil, fmt.Errorf("log in: the shell prints %.80q by itself, or runs no commands: make its start-up files quiet", out)
	}
	if len(who) == 6 {
		s.Reached, _ = netip.ParseAddr(who[4]) // another server may not tell
	}
	if who[0] == "0" {
		return s, nil
	}

	s.User = who[1]
	return s, s.becomeRoot(ctx, address, ask)
}

// becomeRoot settles how sudo is called. With -k it ignores what it remembers, so it reads the password every time or never.
func (s *Session) becomeRoot(ctx context.Context, address string, ask func(string) (string, error)) error {
	if _, err := s.Run(ctx, nil, "sh", "-c", "command -v sudo"); err != nil {
		return cmp.Or(ctx.Err(), fmt.Errorf("%s is not root, and the host has no sudo: log in as root", s.User))
	}

	s.sudo = []string{"sudo", "-k", "-n", "--"}
	_, err := s.Run(ctx, nil, "sh", "-c", ":")
	switch {
	case err == nil:
		return nil
	case ask == nil:
		return fmt.Errorf("become root: %w: run this on a terminal, log in as root, or let %s use sudo without a password", err, s.User)
	}

	password, err := ask(fmt.Sprintf("Password for sudo on %s: ", address))
	if err != nil {
		return err
	}

	s.sudo, s.password = []string{"sudo", "-k", "-S", "-p", "", "--"}, password+"\n"
	if _, err := s.Run(ctx, nil, "sh", "-c", ":"); err != nil {
		return fmt.Errorf("become root: %w", err)
	}
	return nil
}

// Run runs a command as root and returns its output. Its error is what the command, or ssh, has said.
func (s *Session) Run(ctx context.Context, input io.Reader, command ...string) (string, error) {
	args, err := s.args(command)
	if err != nil {
		return "", err
	}

	var out, said bytes.Buffer
	cmd := exec.CommandContext(ctx, "ssh", args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(s.password), &out, &said
	cmd.WaitDelay = time.Second // the shared connection of an older ssh holds on to standard error
	if input != nil {
		cmd.Stdin = io.MultiReader(cmd.Stdin, input)
	}

	switch err := cmd.Run(); {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return out.String(), nil
	case ctx.Err() != nil:
		return "", context.Cause(ctx)
	default: // an account that may not log in is told so on standard output
		return "", errors.New(cmp.Or(strings.TrimSpace(said.String()), strings.TrimSpace(out.String()), err.Error()))
	}
}

// Script runs a POSIX sh script as root. Only its arguments show in the host's list of processes and in sudo's log.
func (s *Session) Script(ctx context.Context, script string, args ...string) (string, error) {
	return s.Run(ctx, strings.NewReader(script), append([]string{"sh", "-s", "--"}, args...)...)
}

// Dial runs a command as root and returns its standard streams. Ctrl-C does not end it.
func (s *Session) Dial(ctx context.Context, command ...string) (net.Conn, error) {
	args, err := s.args(command)
	if err != nil {
		return nil, err
	}

	c, err := commandconn.New(ctx, "ssh", args...)
	if err != nil {
		return nil, err
	}

	if s.password != "" {
		_, _ = io.WriteString(c, s.password) // if ssh has exited, only reading tells why
	}
	return stream{c}, nil
}

// stream fails with what its command has said.
type stream struct{ net.Conn }

func (c stream) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil {
		return n, nil
	}

	if said, ok := dial.RemoteError(err); ok {
		err = errors.New(cmp.Or(said, "lost the connection"))
	}
	return n, err
}

func (s *Session) args(command []string) ([]string, error) {
	flags := []string{"-T", "-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15", "-o", "RemoteCommand=none"}
	if s.dir != "" { // the limit ends the connection of a client that was killed
		flags = append(flags, "-S", s.socket(), "-o", "ControlMaster=auto", "-o", "ControlPersist=15m")
	}
	return s.spec.Command(flags, slices.Concat(s.sudo, command)...)
}

func (s *Session) socket() string { return filepath.Join(s.dir, "ssh") }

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
	if s.dir != "" {
		s.ask(context.Background(), "-S", s.socket(), "-O", "exit")
		_ = os.RemoveAll(s.dir)
	}
}

// ask runs ssh with flags that keep it on this machine. It returns "" on failure.
func (s *Session) ask(ctx context.Context, flags ...string) string {
	out, _ := exec.CommandContext(ctx, "ssh", append(flags, s.spec.Args()...)...).Output()
	return string(out)
}
