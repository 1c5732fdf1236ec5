package endpoints

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Setup sets up the networking for one start of a container. The engine calls the methods in the order of their
// declaration, between the steps of the runtime. Each method adds its rollback steps to u.
type Setup struct {
	e         *Endpoints
	container *inventory.Container
	spec      container.Spec
	plans     []endpointPlan
	sandbox   netdriver.Sandbox
	endpoints []state.Endpoint
	resolver  *discovery.Sockets // nil if the container needs none
}

// Prepare plans a container's endpoints, and creates what the runtime needs first: the sandbox and the files in /etc.
func (e *Endpoints) Prepare(ctx context.Context, c *inventory.Container, u *undo.Steps) (_ *Setup, err error) {
	s := &Setup{e: e, container: c, spec: c.Spec()}
	if s.plans, err = e.plan(ctx, &s.spec, nil); err != nil {
		return nil, err
	}
	if s.sandbox, err = e.sandboxFor(ctx, &s.spec, u); err != nil {
		return nil, err
	}
	if usesHostNetwork := s.sandbox.Path == ""; usesHostNetwork {
		if err := e.cfg.Outside.Admit(ctx, network.NetworkHost, netdriver.TypeHost); err != nil {
			return nil, err
		}
	}
	s.prepareHostAccess(ctx, u)
	return s, e.cfg.Names.WriteFiles(&s.spec, nil)
}

// prepareHostAccess only logs a failure. Commit tries again, and warns.
func (s *Setup) prepareHostAccess(ctx context.Context, u *undo.Steps) {
	var networkIDs []string
	for _, p := range s.plans {
		if p.network.Global() {
			networkIDs = append(networkIDs, p.network.ID)
		}
	}

	cfg := &s.e.cfg
	u.Add(func(ctx context.Context) { cfg.HostAccess.Remove(ctx, s.spec.ID) })
	if err := cfg.HostAccess.Prepare(ctx, &s.spec, networkIDs); err != nil {
		cfg.Log.Warn("give the host its gateway addresses", "container", s.spec.ID, "err", err)
	}
}

// Netns returns the path of the container's network namespace, or "" for the host's.
func (s *Setup) Netns() string { return s.sandbox.Path }

// Join creates the endpoints, and opens the resolver's sockets.
func (s *Setup) Join(ctx context.Context, u *undo.Steps) (err error) {
	if err := s.joinPlugins(ctx, u); err != nil {
		return err
	}

	for _, p := range s.plans {
		create := s.e.create
		if p.have != nil {
			create = s.e.makeDefault
		}
		ep, err := create(ctx, &s.spec, s.sandbox, p, u)
		if err != nil {
			return err
		}
		s.endpoints = append(s.endpoints, ep)
	}

	if err := s.publishIPv6(ctx); err != nil {
		return err
	}

	if !s.e.cfg.Names.NeedsResolver(&s.spec, s.endpoints) {
		return nil
	}
	if err := failpoint.Step("resolver"); err != nil {
		return err
	}
	if s.resolver, err = s.e.cfg.Names.Listen(ctx, s.sandbox.Path); err != nil {
		return err
	}
	u.Add(func(context.Context) { s.resolver.Close() })
	return nil
}

// publishIPv6 opens the reserved ports on the endpoint that serves them to IPv6 clients, if that is a separate one.
func (s *Setup) publishIPv6(ctx context.Context) error {
	i := sharePorts(s.endpoints)
	if i < 0 {
		return nil
	}
	return s.e.join(ctx, s.plans[i].network, &s.endpoints[i], s.sandbox, nil)
}

// joinPlugins creates the endpoints whose routes only their plugins know, and plans again with the answers. CNI comes second,
// because it needs to know by then whether it gets the ports.
func (s *Setup) joinPlugins(ctx context.Context, u *undo.Steps) (err error) {
	var have []state.Endpoint
	for _, due := range []func(*endpointPlan) bool{(*endpointPlan).gatewayUnknown, (*endpointPlan).awaitsCNI} {
		had := len(have)
		for _, p := range s.plans {
			if !due(&p) {
				continue
			}
			ep, err := s.e.create(ctx, &s.spec, s.sandbox, p, u)
			if err != nil {
				return err
			}
			have = append(have, ep)
		}

		if len(have) > had {
			if s.plans, err = s.e.plan(ctx, &s.spec, have); err != nil {
				return err
			}
		}
	}
	return nil
}

// ServeNames writes the addresses into the container's files, and starts answering its queries.
func (s *Setup) ServeNames(ctx context.Context, task *ctrd.Task, u *undo.Steps) error {
	nm := s.e.cfg.Names
	if err := nm.WriteFiles(&s.spec, s.endpoints); err != nil || s.resolver == nil {
		return err
	}

	if err := nm.Serve(ctx, s.container, task, s.resolver); err != nil {
		return err
	}
	u.Add(func(context.Context) { nm.Stop(s.container) })
	return nil
}

// Commit puts the endpoints into the container's status, and lets it reach services. It returns warnings for the user.
//
// The engine saves the status once the process runs. After a crash before that, the next daemon sweeps up the endpoints that no
// container has. Endpoints of libnetwork plugins cannot be listed for that cleanup, so Commit saves them at once.
func (s *Setup) Commit(ctx context.Context, u *undo.Steps) (warnings []string) {
	cfg, c := &s.e.cfg, s.container
	c.EditSpec(s.pinNetworks)
	c.Edit(func(st *state.Status) {
		st.SandboxPath, st.Endpoints, st.Serves, st.Error = s.sandbox.Path, s.endpoints, nil, ""
	})
	if slices.ContainsFunc(s.plans, func(p endpointPlan) bool { return p.byPlugin || p.network.IPAM != "" }) {
		c.Checkpoint()
	}
	s.e.macs.drop(s.endpoints...)
	cfg.Names.Invalidate(s.endpoints)
	u.Add(func(context.Context) { cfg.Names.Invalidate(s.endpoints) })

	if err := cfg.Backends.Update(ctx, c); err != nil {
		cfg.Log.Error("write a container's rules for services", "container", c.ID, "err", err)
		warnings = append(warnings, "the container does not reach services by their addresses: "+err.Error())
	}
	cfg.Backends.UpdateNeighbours(ctx, c, s.endpoints)

	u.Add(func(ctx context.Context) { cfg.HostAccess.Remove(ctx, c.ID) }) // before its addresses are free again
	if err := cfg.HostAccess.Update(ctx, &s.spec, s.endpoints); err != nil {
		cfg.Log.Error("let the host reach a container", "container", c.ID, "err", err)
		warnings = append(warnings, "the host does not reach the container by its addresses: "+err.Error())
	}

	for _, ep := range s.endpoints {
		if ep.PortsUnconfirmed {
			warnings = append(warnings, fmt.Sprintf("plugin %s of network %s does not say that it forwards the published ports, so they are "+
				"not listed: use the container's own address, or run: minictl network connect --gw-priority 1 bridge %s",
				ep.Driver, ep.NetworkName, s.spec.Name))
		}
	}

	if len(s.spec.HostConfig.Links) > 0 && slices.ContainsFunc(s.plans, func(p endpointPlan) bool { return p.blocksLinks() }) {
		warnings = append(warnings, "--link opens no ports while the daemon has icc=false: "+
			"put the containers on a network of their own, see minictl network create")
	}
	return warnings
}

// pinNetworks stores the networks on which the container starts. They may have been created after the container.
func (s *Setup) pinNetworks(spec *container.Spec) {
	for _, p := range s.plans {
		if p.key != "" {
			catalog.Pin(spec, p.key, p.network)
		}
	}
}

// Publish makes the container known on every live host. It returns warnings for the user.
func (s *Setup) Publish(ctx context.Context, u *undo.Steps) (warnings []string, err error) {
	pub := s.e.cfg.Announcer
	records := pub.Records(&s.spec, s.endpoints, nil)
	u.Add(func(ctx context.Context) { pub.Publish(ctx, nil, announce.IDs(records)) })

	if err := failpoint.Step("publish"); err != nil {
		return nil, err
	}
	warnings = pub.Publish(ctx, records, nil)
	return warnings, s.e.recheckMACs(ctx, withUserMAC(&s.spec, s.endpoints))
}
