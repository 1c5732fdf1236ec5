package daemon

import (
	"context"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/shim/embedded"
)

// proxyUser is the user ID of the reverse proxy. It is in a range that distributions leave unused, so that no other
// process on the host has the same user and may trace the proxy.
const proxyUser = 65530

// startEdgeSupervisor creates the supervisor of this host's reverse proxy, and runs it until d.stopEdge is called.
func (d *daemon) startEdgeSupervisor(allocator *portmap.Allocator) *supervisor.Supervisor {
	cfg := d.edgeSupervisorConfig(allocator)
	if !d.halting {
		cfg.Settled = d.upgrade.Settled()
	}
	edge := supervisor.New(cfg)

	// The supervisor must begin its work as soon as the host is restored. The rest of the daemon's start applies
	// changes of endpoints, and those changes wait for the supervisor.
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := edge.Run(ctx); err != nil {
			d.log.Error("keep the proxy for routes", "err", err)
		}
	})

	d.stopEdge = func() error {
		cancel()
		running.Wait()
		return nil
	}
	d.onClose(d.stopEdge)
	return edge
}

// edgeSupervisorConfig connects the supervisor to the other parts of the daemon.
func (d *daemon) edgeSupervisorConfig(allocator *portmap.Allocator) supervisor.Config {
	return supervisor.Config{
		Log:             d.log.With("component", "edge"),
		DataRoot:        d.cfg.DataRoot,
		ExecRoot:        d.cfg.ExecRoot,
		Store:           d.cluster.LocalStore.Steady(),
		Self:            d.cluster.View.Self,
		Removed:         d.cluster.Peers.Removed,
		Unseal:          d.cluster.Secrets.OpenWithin,
		EndpointRecords: d.host.Backends.EdgeRecords,

		Program: supervisor.Program{
			Path:        "/" + embedded.EdgeProgram,
			User:        proxyUser,
			Version:     sync.OnceValues(embedded.EdgeVersion),
			WriteRootFS: embedded.WriteEdge,
		},
		Containers:          containersOf(d.host),
		Images:              d.images,
		Allocator:           allocator,
		RestartingPublisher: d.restartingPublisher,
		IsRestarting: func(id string) bool {
			c, err := d.host.Containers.Find(id)
			return err == nil && c.Restarting()
		},
		BlockedPorts: d.blockedWebPorts,
		OnPortsChanged: func(held []uint16) {
			d.firewall.ExpectWeb(held)
			d.host.Ingress.Wake() // a service may be waiting to publish one of the ports
		},
	}
}

// blockedWebPorts describes, for each of the proxy's ports, the firewall rule of another program that blocks the port.
func (d *daemon) blockedWebPorts(ctx context.Context) map[uint16]string {
	blocks, _ := d.firewall.Blocks(ctx) // the network's repair loop logs this error

	// Go backwards, so that the first of several rules for a port is the one reported.
	descriptions := map[uint16]string{}
	for _, block := range slices.Backward(blocks) {
		if block.Web {
			descriptions[block.Port] = block.String()
		}
	}
	return descriptions
}

// restartingPublisher returns the name of a container that is waiting to be restarted and will then publish the TCP
// port, or "" if there is none.
func (d *daemon) restartingPublisher(port uint16) string {
	isThisPort := func(r portmap.Request) bool { return r.Proto == "tcp" && r.First == port && r.Last == port }

	for _, c := range d.host.Containers.All() {
		if c.Status().State != container.StateRestarting {
			continue
		}

		spec := c.Spec()
		requests, _ := ports.Requests(&spec) // the ports were validated when the container was created
		if slices.ContainsFunc(requests, isThisPort) {
			return spec.Name
		}
	}
	return ""
}
