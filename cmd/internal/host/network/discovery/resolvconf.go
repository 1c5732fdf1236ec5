package discovery

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// hostResolvConf lists the host's own name servers.
const hostResolvConf = "/etc/resolv.conf"

// resolvFile returns a container's resolv.conf. It names the embedded resolver if the container has one, else the
// host's servers. A container on the host's network without DNS overrides gets the host's file unchanged.
func (nm *Names) resolvFile(spec *container.Spec, endpoints []state.Endpoint) ([]byte, error) {
	set := nm.overrides(spec, endpoints)
	if spec.HostConfig.NetworkMode.IsHost() && len(set.Servers)+len(set.Search)+len(set.Options) == 0 {
		host, err := os.ReadFile(hostResolvConf)
		if err != nil && !os.IsNotExist(err) {
			return nil, fmt.Errorf("read %s: %w", hostResolvConf, err)
		}
		return host, nil
	}
	set = nm.direct(spec, endpoints)
	set.Embedded = userDefined(spec)
	return dnsd.ResolvConf(set), nil
}

// direct returns the settings of a container that queries the host's servers directly.
func (nm *Names) direct(spec *container.Spec, endpoints []state.Endpoint) dnsd.ResolvOptions {
	set := nm.host.addTo(nm.overrides(spec, endpoints))
	set.IPv6 = slices.ContainsFunc(endpoints, func(ep state.Endpoint) bool { return ep.Address6.IsValid() })
	return set
}

// userDefined reports whether a container is on a user-defined network, where it gets the embedded resolver.
func userDefined(spec *container.Spec) bool {
	return slices.ContainsFunc(spec.NetworkOrder, func(key string) bool { return key != "bridge" })
}

// NeedsResolver reports whether a container needs the embedded resolver.
// On the default bridge it does only if all the host's servers listen on loopback.
func (nm *Names) NeedsResolver(spec *container.Spec, endpoints []state.Endpoint) bool {
	return userDefined(spec) || len(spec.NetworkOrder) > 0 && !nm.direct(spec, endpoints).Reachable()
}

// Run updates running containers' resolv.conf whenever the host's changes, as when a laptop moves to another network.
func (nm *Names) Run(ctx context.Context) {
	nm.cfg.WatchResolvers.Follow(ctx, nm.cfg.Log, "resolver settings", func() {
		if servers, _, _ := dnsd.ParseResolvConf(nm.host.addTo(dnsd.ResolvOptions{}).Host); len(servers) == 0 {
			return // the host is between networks: keep the old servers
		}
		for _, c := range nm.cfg.Containers.All() {
			nm.cfg.Background.Go(func() {
				if err := nm.renewResolv(ctx, c); err != nil && ctx.Err() == nil {
					nm.cfg.Log.Error("update a container's resolv.conf", "container", c.ID, "err", err)
				}
			})
		}
	})
}

func (nm *Names) renewResolv(ctx context.Context, c *inventory.Container) error {
	c.Op.Lock()
	defer c.Op.Unlock()
	spec, st := c.Spec(), c.Status()
	if !st.Running() || spec.HostConfig.NetworkMode.IsContainer() {
		return nil
	}

	if nm.NeedsResolver(&spec, st.Endpoints) && !nm.cfg.Resolver.Serves(c.ID) {
		if err := nm.startResolver(ctx, c); err != nil {
			return err
		}
	}
	_, err := nm.rewriteResolv(&spec, st.Endpoints)
	return err
}

// rewriteResolv updates a container's resolv.conf unless the user has edited it. It returns the old content, or nil if nothing
// changed.
func (nm *Names) rewriteResolv(spec *container.Spec, endpoints []state.Endpoint) (was []byte, err error) {
	dir := nm.cfg.Containers.Dir(spec.ID)
	old, err := os.ReadFile(filepath.Join(dir, resolvName))
	if err != nil {
		return nil, fmt.Errorf("read container's %s: %w", resolvName, err)
	}
	if edited(dir, old) {
		return nil, nil
	}

	now, err := nm.resolvFile(spec, endpoints)
	if err != nil || bytes.Equal(old, now) {
		return nil, err
	}
	return old, writeResolv(dir, now)
}

// Settings returns the DNS settings that override the host's for a container: the user's, else its networks'.
func Settings(spec *container.Spec, endpoints []state.Endpoint) netdriver.DNS {
	h := spec.HostConfig
	out := netdriver.DNS{Servers: h.DNS, Search: h.DNSSearch, Options: h.DNSOptions}
	for _, ep := range endpoints {
		out = out.Or(ep.DNS)
	}
	return out
}

// overrides returns Settings, with the daemon's defaults for the empty fields.
func (nm *Names) overrides(spec *container.Spec, endpoints []state.Endpoint) dnsd.ResolvOptions {
	o, own := nm.cfg.DNS, Settings(spec, endpoints)
	if len(own.Servers) > 0 {
		o.Servers = own.Servers
	}
	if len(own.Search) > 0 {
		o.Search = own.Search
	}
	if len(own.Options) > 0 {
		o.Options = own.Options
	}
	return o
}
