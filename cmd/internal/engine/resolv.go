package engine

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// hostResolvConf is where this host's own resolvers stand.
const hostResolvConf = "/etc/resolv.conf"

// resolvFile points the container at the embedded resolver where it has one, else at the host's own servers. On the host's
// network it has the host's file.
func (e *Engine) resolvFile(spec *container.Spec, endpoints []state.Endpoint) ([]byte, error) {
	set := e.resolverOf(spec, endpoints)
	if spec.HostConfig.NetworkMode.IsHost() && len(set.Servers)+len(set.Search)+len(set.Options) == 0 {
		host, err := os.ReadFile(hostResolvConf)
		if err != nil && !os.IsNotExist(err) {
			return nil, fmt.Errorf("read %s: %w", hostResolvConf, err)
		}
		return host, nil
	}
	set = e.direct(spec, endpoints)
	set.Embedded = userDefined(spec)
	return dnsd.ResolvConf(set), nil
}

// direct are the settings of a container that asks the host's own servers.
func (e *Engine) direct(spec *container.Spec, endpoints []state.Endpoint) dnsd.ResolvOptions {
	set := e.zones.hostConf(e.resolverOf(spec, endpoints))
	set.IPv6 = slices.ContainsFunc(endpoints, func(ep state.Endpoint) bool { return ep.Address6.IsValid() })
	return set
}

// userDefined tells whether a container is on user-defined networks: there it gets the embedded resolver, as with docker.
func userDefined(spec *container.Spec) bool {
	return slices.ContainsFunc(spec.NetworkOrder, func(key string) bool { return key != "bridge" })
}

// usesResolver tells whether a container needs the embedded resolver. On the default bridge it does where it reaches none of
// the host's servers by itself, since they listen on the host's loopback.
func (e *Engine) usesResolver(spec *container.Spec, endpoints []state.Endpoint) bool {
	return userDefined(spec) || len(spec.NetworkOrder) > 0 && !e.direct(spec, endpoints).Reachable()
}

// followResolvers brings the running containers' resolv.conf up to the host's, whenever that changes: a laptop in another
// house has another server.
func (e *Engine) followResolvers() {
	e.follow("resolver settings", e.cfg.WatchResolvers, func() {
		if servers, _, _ := dnsd.ParseResolvConf(e.zones.hostConf(dnsd.ResolvOptions{}).Host); len(servers) == 0 {
			return // nobody can be asked now: there will be somebody again
		}
		for _, b := range e.all() {
			e.spawn(func() {
				if err := e.renewResolv(e.ctx, b); err != nil && e.ctx.Err() == nil {
					e.log.Error("bring a container's resolv.conf up to the host's", "container", b.id, "err", err)
				}
			})
		}
	})
}

func (e *Engine) renewResolv(ctx context.Context, b *box) error {
	b.op.Lock()
	defer b.op.Unlock()
	spec, st := b.specCopy(), b.statusCopy()
	if !st.Running() || spec.HostConfig.NetworkMode.IsContainer() {
		return nil
	}

	if e.usesResolver(&spec, st.Endpoints) && !e.cfg.Resolver.Serves(b.id) {
		if err := e.openResolver(ctx, b, st.SandboxPath); err != nil {
			return err
		}
	}
	_, err := e.rewriteResolv(&spec, st.Endpoints)
	return err
}

// rewriteResolv writes the container's resolv.conf again unless a user has edited it. was is what stood there, nil if nothing
// changed.
func (e *Engine) rewriteResolv(spec *container.Spec, endpoints []state.Endpoint) (was []byte, err error) {
	dir := e.dir(spec.ID)
	old, err := os.ReadFile(filepath.Join(dir, resolvName))
	if err != nil {
		return nil, fmt.Errorf("read container's %s: %w", resolvName, err)
	}
	if edited(dir, old) {
		return nil, nil
	}

	now, err := e.resolvFile(spec, endpoints)
	if err != nil || bytes.Equal(old, now) {
		return nil, err
	}
	return old, writeResolv(dir, now)
}

// openResolver has the embedded resolver answer a running container. Its shim keeps the sockets too.
func (e *Engine) openResolver(ctx context.Context, b *box, sandbox string) error {
	b.mu.Lock()
	task := b.task
	b.mu.Unlock()
	if task == nil {
		return apierror.Conflict("container %s is not running", b.id)
	}

	sockets, err := e.cfg.Sandboxes.OpenResolver(ctx, sandbox)
	if err != nil {
		return fmt.Errorf("open the container's resolver: %w", err)
	}

	files, err := sockets.Files()
	if err == nil {
		err = task.StoreFDs(ctx, resolverFDs, files)
		for _, f := range files {
			_ = f.Close()
		}
	}
	if err != nil {
		sockets.Close()
		return fmt.Errorf("give the shim the resolver's sockets: %w", err)
	}

	e.cfg.Resolver.Add(b.id, sockets.UDP, sockets.TCP, e.viewer(b))
	return nil
}

// resolution returns what a container resolves with in place of the host's settings: the user's, else its networks' own.
func resolution(spec *container.Spec, endpoints []state.Endpoint) netdriver.DNS {
	h := spec.HostConfig
	out := netdriver.DNS{Servers: h.DNS, Search: h.DNSSearch, Options: h.DNSOptions}
	for _, ep := range endpoints {
		out = orDNS(out, ep.DNS)
	}
	return out
}

// orDNS returns the first settings, with the second in place of what they leave open.
func orDNS(a, b netdriver.DNS) netdriver.DNS {
	if len(a.Servers) == 0 {
		a.Servers = b.Servers
	}
	if len(a.Search) == 0 {
		a.Search = b.Search
	}
	if len(a.Options) == 0 {
		a.Options = b.Options
	}
	return a
}
