package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/runtime/wait"
)

// retireTimeout is how long a retired proxy may go on with downloads and WebSockets.
const retireTimeout = 10 * time.Minute

// proxy is a process that this daemon is connected to. Supervisor.mu guards what changes.
type proxy struct {
	containerID string
	client      *wire.Client

	listening         bool
	confirmed         State     // what it has confirmed
	unresponsiveSince time.Time // since when it has not answered, if so
	retiredAt         time.Time
}

func (k *Supervisor) connectedProxies() []*proxy {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.proxies))
}

// activeProxy returns a proxy that has the listeners, or nil.
func (k *Supervisor) activeProxy() *proxy {
	k.mu.Lock()
	defer k.mu.Unlock()

	var found *proxy
	for _, p := range k.proxies {
		if p.listening && (found == nil || p.confirmed.Running) {
			found = p
		}
	}
	return found
}

// startProxy runs a container, gives it its table, and only then the listeners.
func (k *Supervisor) startProxy(ctx context.Context, in proxyContainer) error {
	shared := k.socketDir(in.token)
	err := errors.Join(os.MkdirAll(shared, 0o700), os.Chown(shared, k.cfg.Program.User, -1),
		os.WriteFile(filepath.Join(k.proxyDir(in.token), "id"), []byte(in.id), 0o600))
	if err != nil {
		return err
	}

	if _, err := k.cfg.Containers.ContainerStart(ctx, in.id); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 3*hangTimeout)
	defer cancel()

	p, err := k.connect(ctx, in)
	if err != nil {
		return err
	}

	// With that it can write nowhere on the host by the time that it reads a request.
	if err := errors.Join(os.Chown(shared, os.Getuid(), -1), os.Chmod(shared, 0o711)); err != nil {
		return err
	}

	select {
	case <-k.requestPush():
	case <-ctx.Done():
		return ctx.Err()
	}
	return k.passListeners(ctx, p)
}

// connect waits for the socket of a proxy that has just started.
func (k *Supervisor) connect(ctx context.Context, in proxyContainer) (*proxy, error) {
	for pause := (wait.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}); ; {
		p, err := k.dial(in.token, in.id)
		if err == nil {
			return p, nil
		}

		if ended := k.exitStatus(ctx, in.id); ended != "" {
			return nil, fmt.Errorf("its container has ended at once: %s", ended)
		}
		if !pause.Sleep(ctx) {
			return nil, errors.New("it has not opened its control socket")
		}
	}
}

// dial connects to a proxy, which is fed from then on.
func (k *Supervisor) dial(token, container string) (*proxy, error) {
	client, err := wire.Dial(filepath.Join(k.socketDir(token), socketName)) // follows no link
	if err != nil {
		return nil, err
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	k.proxies[token] = &proxy{containerID: container, client: client}
	return k.proxies[token], nil
}

func (k *Supervisor) passListeners(ctx context.Context, p *proxy) error {
	k.mu.Lock()
	serves := p.confirmed
	k.mu.Unlock()
	if !serves.Running {
		return errors.New(serves.Error)
	}

	plain, secure, err := k.ports.listen()
	defer closeAll(plain, secure)
	if err != nil {
		return err
	}
	if err := p.client.Listen(ctx, plain, secure); err != nil {
		return err
	}
	k.ports.markAccepting()

	k.mu.Lock()
	defer k.mu.Unlock()

	p.listening = true
	return nil
}

// adopt connects to a proxy of an earlier daemon, and gets the listeners back from it.
func (k *Supervisor) adopt(ctx context.Context, token string) error {
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	id, _ := os.ReadFile(filepath.Join(k.proxyDir(token), "id")) // without it there is no socket either
	p, err := k.dial(token, string(id))
	if err != nil {
		return err
	}

	plain, secure, err := p.client.Listeners(ctx)
	defer closeAll(plain, secure)
	if err == nil && len(plain)+len(secure) == 0 { // it retires, or its start was interrupted
		k.retire(ctx, p)
		return nil
	}

	if err == nil {
		err = k.ports.adopt(plain, secure)
	}
	if err != nil {
		return errors.Join(err, k.forget(token)) // tend kills it
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	p.listening = true
	return nil
}

// retire tells a proxy to retire.
func (k *Supervisor) retire(ctx context.Context, p *proxy) {
	k.mu.Lock()
	p.listening, p.retiredAt = false, time.Now()
	k.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	_ = p.client.Retire(ctx) // it has ended already, or feed finds that it hangs
}

// forget drops a proxy's connection and folder.
func (k *Supervisor) forget(token string) error {
	k.disconnect(token)
	return os.RemoveAll(k.proxyDir(token)) // follows no link
}

func (k *Supervisor) disconnect(token string) {
	k.mu.Lock()
	p := k.proxies[token]
	delete(k.proxies, token)
	k.mu.Unlock()

	if p != nil {
		p.client.Close()
	}
}

func closeAll(plain, secure []*os.File) {
	for _, f := range slices.Concat(plain, secure) {
		f.Close()
	}
}
