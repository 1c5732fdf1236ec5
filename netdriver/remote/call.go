package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/wait"
)

// The interfaces that a plugin can list in its response to Plugin.Activate.
const (
	networkDriver = "NetworkDriver"
	ipamDriver    = "IpamDriver"
)

// Size limits in bytes, for a plugin's response and for the part of its error message that is shown.
const (
	maxAnswer  = 1 << 20
	maxMessage = 1 << 10
)

// mediaType is the protocol version that docker's client sends.
const mediaType = "application/vnd.docker.plugins.v1.2+json"

// errNoMethod is a plugin's 404 response. Some methods are optional.
var errNoMethod = errors.New("not implemented by the plugin")

// plugin is the client for one named docker network or IPAM plugin.
type plugin struct {
	name string
	cfg  Config
	log  *slog.Logger

	mu sync.Mutex // guards peer
	// peer is the process that answered last. If it is nil, the next call repeats the handshake.
	peer *peer
}

// peer is a plugin process that has completed the handshake.
type peer struct {
	at         pluginAddr
	socket     fs.FileInfo // identifies a unix socket, to detect a restart
	client     *http.Client
	implements []string
	network    Capabilities
	ipam       ipamCapabilities
}

// refusal is an error response from a plugin.
type refusal struct {
	plugin, method, message string
}

// Error includes the plugin's message.
func (r *refusal) Error() string {
	return fmt.Sprintf("plugin %s refuses %s: %s", r.plugin, r.method, r.message)
}

// refused reports whether the plugin received the request and rejected it.
func refused(err error) bool {
	var r *refusal
	return errors.As(err, &r) || errors.Is(err, errNoMethod)
}

// unreachable is a transport error.
type unreachable struct{ err error }

// Error returns the cause's message.
func (u *unreachable) Error() string { return u.err.Error() }

// Unwrap returns the cause.
func (u *unreachable) Unwrap() error { return u.err }

// call invokes kind.method, after a handshake if necessary. Like docker's client it retries transport errors after 1,
// 2, 4 … seconds, until limit has passed. It returns ErrNotFound for a missing plugin, ErrUnavailable for an
// unresponsive one, a refusal, or errNoMethod.
func (p *plugin) call(ctx context.Context, limit time.Duration, kind, method string, in, out any) error {
	began := time.Now()
	bound, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	backoff := wait.Backoff{Min: time.Second, Max: limit}
	for {
		err := p.try(bound, kind, method, in, out)
		var transportErr *unreachable
		switch {
		case err == nil || !errors.As(err, &transportErr):
			return err
		case ctx.Err() != nil && !errors.Is(ctx.Err(), context.DeadlineExceeded):
			return ctx.Err()
		case bound.Err() != nil:
			return fmt.Errorf("plugin %s did not answer %s.%s within %s: see whether it hangs, then try again: %w",
				p.name, kind, method, time.Since(began).Round(100*time.Millisecond), errdefs.ErrUnavailable)
		}

		delay := backoff.Next()
		if deadline, ok := bound.Deadline(); ok && time.Until(deadline) <= delay {
			return fmt.Errorf("plugin %s cannot be reached for %s.%s (tried for %s): start it, then try again: %w: %w",
				p.name, kind, method, time.Since(began).Round(100*time.Millisecond), transportErr.err, errdefs.ErrUnavailable)
		}

		p.log.Warn("the plugin is unreachable, retrying", "method", kind+"."+method, "wait", delay, "err", transportErr.err)
		if !wait.Sleep(bound, delay) {
			return bound.Err()
		}
	}
}

// notify calls a method that reports a deletion or a membership change. A refusal is only logged, since the plugin has
// received the message. It returns ErrUnavailable or ErrNotFound if the message was not delivered.
func (p *plugin) notify(ctx context.Context, kind, method string, in any) error {
	err := p.call(ctx, min(notifyTimeout, p.cfg.Timeout), kind, method, in, nil)
	if refused(err) {
		p.log.Warn("the plugin rejected a notification", "method", method, "err", err)
		return nil
	}
	return err
}

// try makes one attempt at a call.
func (p *plugin) try(ctx context.Context, kind, method string, in, out any) error {
	if p.cfg.Barred != nil { // the daemon forbids calls if this machine may be a clone of another host
		if err := p.cfg.Barred(); err != nil {
			return err
		}
	}

	to, err := p.connect(ctx, kind)
	if err != nil {
		return err
	}
	err = to.post(ctx, p.name, kind+"."+method, in, out)
	p.drop(to, err)
	return err
}

// drop forgets a peer after a transport error, because a new process may answer next time.
func (p *plugin) drop(to *peer, err error) {
	var transportErr *unreachable
	if !errors.As(err, &transportErr) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peer == to {
		p.peer = nil
	}
}

// describe returns the peer, so that the caller can read its capabilities. It makes a single, time-limited attempt.
func (p *plugin) describe(ctx context.Context, kind string) (*peer, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	defer cancel()
	to, err := p.connect(ctx, kind)
	var transportErr *unreachable
	if errors.As(err, &transportErr) {
		return nil, fmt.Errorf("plugin %s cannot be reached: start it, then try again: %w: %w", p.name, transportErr.err, errdefs.ErrUnavailable)
	}
	return to, err
}

// connect returns the current peer, with a handshake if it is new. The peer must implement kind.
func (p *plugin) connect(ctx context.Context, kind string) (*peer, error) {
	at, err := locate(p.cfg, p.name)
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	to := p.peer
	p.mu.Unlock()

	if to == nil || !to.is(at) {
		to = &peer{at: at, socket: at.stat(), client: at.client()}
		if err := p.handshake(ctx, to); err != nil {
			return nil, err
		}
		p.mu.Lock()
		p.peer = to
		p.mu.Unlock()
	}

	if !slices.Contains(to.implements, kind) {
		return nil, fmt.Errorf("plugin %s does not implement %s, only %s: %w",
			p.name, kind, strings.Join(to.implements, ", "), errdefs.ErrNotFound)
	}
	return to, nil
}

// is reports whether the process at an address is still this peer. A restarted plugin creates a new socket file.
func (to *peer) is(at pluginAddr) bool {
	now := at.stat()
	if to.at.network != at.network || to.at.addr != at.addr || (now == nil) != (to.socket == nil) {
		return false
	}
	return now == nil || (os.SameFile(now, to.socket) && now.ModTime().Equal(to.socket.ModTime()))
}

// stat returns the file info of a unix socket, or nil.
func (at pluginAddr) stat() fs.FileInfo {
	if at.network != "unix" {
		return nil
	}
	fi, err := os.Stat(at.addr)
	if err != nil {
		return nil
	}
	return fi
}

// handshake activates a new peer and fetches its capabilities.
func (p *plugin) handshake(ctx context.Context, to *peer) error {
	var manifest struct{ Implements []string }
	if err := to.post(ctx, p.name, "Plugin.Activate", nil, &manifest); err != nil {
		return err
	}

	to.implements = manifest.Implements
	for _, kind := range to.implements {
		switch kind {
		case networkDriver:
			if err := to.post(ctx, p.name, networkDriver+".GetCapabilities", nil, &to.network); err != nil {
				return err
			}
			if err := to.network.check(p.name); err != nil {
				return err
			}
		case ipamDriver:
			if err := to.post(ctx, p.name, ipamDriver+".GetCapabilities", nil, &to.ipam); err != nil && !refused(err) {
				return err // a refusal is fine: the method is optional
			}
		}
	}
	return nil
}

// client returns an HTTP client that connects to the address.
func (at pluginAddr) client() *http.Client {
	dialer := &net.Dialer{}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return dialer.DialContext(ctx, at.network, at.addr)
			},
			TLSClientConfig: at.tls, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// post sends one request and decodes the response.
func (to *peer) post(ctx context.Context, name, method string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return fmt.Errorf("%s: %w", method, err)
		}
	}

	scheme := "http://plugin/"
	if to.at.tls != nil {
		scheme = "https://" + to.at.addr + "/"
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+method, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}

	req.Header.Set("Accept", mediaType)
	req.Header.Set("Content-Type", mediaType)
	resp, err := to.client.Do(req)
	if err != nil {
		return &unreachable{fmt.Errorf("%s: %w", to.at, err)}
	}
	defer resp.Body.Close()

	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	if err != nil {
		return &unreachable{fmt.Errorf("%s: %w", to.at, err)}
	}
	return decode(name, method, resp.StatusCode, answer, out)
}

// decode parses a response. Network drivers report errors in Err and IPAM drivers in Error. Both are accepted.
func decode(name, method string, status int, answer []byte, out any) error {
	if len(answer) > maxAnswer {
		return fmt.Errorf("plugin %s answers %s with more than %d bytes", name, method, maxAnswer)
	}

	var failure struct{ Err, Error string }
	parseErr := json.Unmarshal(answer, &failure)
	switch message := failure.Err + failure.Error; {
	case parseErr == nil && message != "":
		return &refusal{name, method, printable(message)}
	case status == http.StatusNotFound:
		return fmt.Errorf("plugin %s: %s: %w", name, method, errNoMethod)
	case status != http.StatusOK:
		return &refusal{name, method, printable(fmt.Sprintf("status %d: %s", status, answer))}
	case len(bytes.TrimSpace(answer)) == 0:
		return nil // some plugins send an empty body instead of {}
	case parseErr != nil:
		return fmt.Errorf("plugin %s answers %s with invalid JSON: %w", name, method, parseErr)
	case out == nil:
		return nil
	}

	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("plugin %s answers %s with JSON that does not follow the protocol: %w", name, method, err)
	}
	return nil
}

// printable sanitizes text from a plugin into one line of at most maxMessage bytes.
func printable(s string) string {
	s = strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s[:min(len(s), maxMessage)], "?")))
	return s
}
