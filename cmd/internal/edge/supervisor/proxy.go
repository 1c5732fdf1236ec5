package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// responseTimeout limits a call on a proxy's control socket. A proxy that fails to respond for this long is replaced.
	responseTimeout = 10 * time.Second
	// startTimeout limits the time from the start of a proxy's container until the proxy accepts connections.
	startTimeout = 3 * responseTimeout
	// retireTimeout is how long a replaced proxy may continue to serve downloads and WebSockets.
	retireTimeout = 10 * time.Minute
)

// proxy is a running reverse proxy process whose control socket the daemon is connected to.
type proxy struct {
	containerID string
	client      *wire.Client
	// frozen is set if a daemon of another protocol has started the proxy. It keeps the table that it has until it is replaced,
	// because it could misread a new one, and let everybody in where a route asks for a password.
	frozen bool

	// Supervisor.mu guards these fields.
	listening         bool      // the proxy has the listening sockets of ports 80 and 443
	confirmed         State     // the routing table that the proxy last confirmed, or the error of sending it
	unresponsiveSince time.Time // zero while the proxy responds
	retiredAt         time.Time // zero until the proxy is told to shut down
}

// connectedProxies returns all proxies, including the ones that are starting or shutting down.
func (s *Supervisor) connectedProxies() []*proxy {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.proxies))
}

// activeProxy returns the proxy that accepts connections, or nil.
func (s *Supervisor) activeProxy() *proxy {
	s.mu.Lock()
	defer s.mu.Unlock()

	// During a replacement, two proxies listen. Prefer a proxy that has confirmed its routing table.
	var active *proxy
	for _, p := range s.proxies {
		if p.listening && (active == nil || p.confirmed.Running) {
			active = p
		}
	}
	return active
}

// startProxy starts a proxy's container, and returns when the proxy accepts connections.
func (s *Supervisor) startProxy(ctx context.Context, c proxyContainer) error {
	// The proxy creates its control socket in this directory, so it must own the directory at first.
	socketDir := s.socketDir(c.token)
	err := errors.Join(
		os.MkdirAll(socketDir, 0o700),
		os.Chown(socketDir, s.cfg.Program.User, -1),
		os.WriteFile(containerIDFile(s.cfg.ExecRoot, c.token), []byte(c.id), 0o600),
		os.WriteFile(protocolFile(s.cfg.ExecRoot, c.token), []byte(strconv.Itoa(node.Protocol)), 0o600),
	)
	if err != nil {
		return err
	}

	if _, err := s.cfg.Containers.ContainerStart(ctx, c.id); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	p, err := s.dialWhenReady(ctx, c)
	if err != nil {
		return err
	}

	// Take the directory back, so that the proxy can create no file on the host by the time that it reads a request.
	if err := errors.Join(os.Chown(socketDir, os.Getuid(), -1), os.Chmod(socketDir, 0o711)); err != nil {
		return err
	}

	if err := s.passSpool(ctx, p); err != nil {
		s.cfg.Log.Warn("the proxy buffers slow clients only in memory", "container", c.id, "err", err)
	}

	// The proxy must have its routing table before it accepts the first connection.
	select {
	case <-s.requestPush():
	case <-ctx.Done():
		return ctx.Err()
	}
	return s.passListeners(ctx, p)
}

// dialWhenReady waits until a newly started proxy has opened its control socket, and connects to it.
func (s *Supervisor) dialWhenReady(ctx context.Context, c proxyContainer) (*proxy, error) {
	backoff := wait.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
	for {
		p, err := s.dial(c.token, c.id)
		if err == nil {
			return p, nil
		}

		if status := s.exitStatus(ctx, c.id); status != "" {
			return nil, fmt.Errorf("its container has ended at once: %s", status)
		}
		if !backoff.Sleep(ctx) {
			return nil, errors.New("it has not opened its control socket")
		}
	}
}

// dial connects to a proxy's control socket and registers the proxy. Unless it is frozen, it receives routing tables from then on.
// token is the proxy's random name.
func (s *Supervisor) dial(token, containerID string) (*proxy, error) {
	// Dial does not follow a symbolic link, which the proxy could have put in place of its socket.
	client, err := wire.Dial(filepath.Join(s.socketDir(token), socketName))
	if err != nil {
		return nil, err
	}

	protocol, _ := os.ReadFile(protocolFile(s.cfg.ExecRoot, token)) // an unknown protocol is another one

	s.mu.Lock()
	defer s.mu.Unlock()

	p := &proxy{containerID: containerID, client: client, frozen: string(protocol) != strconv.Itoa(node.Protocol)}
	s.proxies[token] = p
	return p, nil
}

// passListeners sends the listening sockets to a proxy. It fails if the proxy has not confirmed a routing table.
func (s *Supervisor) passListeners(ctx context.Context, p *proxy) error {
	s.mu.Lock()
	confirmed := p.confirmed
	s.mu.Unlock()
	if !confirmed.Running {
		return errors.New(confirmed.Error)
	}

	httpSockets, httpsSockets, err := s.ports.listen()
	defer closeSockets(httpSockets, httpsSockets)
	if err != nil {
		return err
	}
	if err := p.client.Listen(ctx, httpSockets, httpsSockets); err != nil {
		return err
	}

	s.ports.markAccepting()
	s.markListening(p)
	return nil
}

func (s *Supervisor) markListening(p *proxy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.listening = true
}

// retire tells a proxy to stop accepting connections, finish its open requests and exit.
func (s *Supervisor) retire(ctx context.Context, p *proxy) {
	s.mu.Lock()
	p.listening = false
	p.retiredAt = time.Now()
	s.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	// If the call fails, the proxy has already exited, or it hangs and pushLoop will notice.
	_ = p.client.Retire(ctx)
}

// forget disconnects from a proxy and removes its runtime directory.
func (s *Supervisor) forget(token string) error {
	s.disconnect(token)
	return os.RemoveAll(s.proxyDir(token)) // does not follow symbolic links that the proxy may have left
}

// disconnect unregisters a proxy and closes the connection to its control socket.
func (s *Supervisor) disconnect(token string) {
	s.mu.Lock()
	p := s.proxies[token]
	delete(s.proxies, token)
	s.mu.Unlock()

	if p != nil {
		p.client.Close()
	}
}

func closeSockets(httpSockets, httpsSockets []*os.File) {
	for _, socket := range slices.Concat(httpSockets, httpsSockets) {
		socket.Close()
	}
}
