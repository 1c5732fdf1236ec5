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

// proxyUser is in a range that distributions leave unused, so that no process of the host may trace the proxy.
const proxyUser = 65530

// startEdgeSupervisor returns who runs this host's proxy for routes. It begins as soon as the host is restored, since the rest of the start
// applies records, and so waits for it.
func (d *daemon) startEdgeSupervisor(allocator *portmap.Allocator) *supervisor.Supervisor {
	cl, h := d.cluster, d.host
	k := supervisor.New(supervisor.Config{
		Log:             d.log.With("component", "edge"),
		DataRoot:        d.cfg.DataRoot,
		ExecRoot:        d.cfg.ExecRoot,
		Store:           cl.LocalStore.Steady(),
		Self:            cl.View.Self,
		Unseal:          cl.Secrets.OpenWithin,
		EndpointRecords: h.Backends.EdgeRecords,

		Program: supervisor.Program{
			Path: "/" + embedded.EdgeProgram, User: proxyUser, Version: sync.OnceValues(embedded.EdgeVersion), WriteRootFS: embedded.WriteEdge,
		},
		Containers:          containersWithEvents{h.Engine, h.Events},
		Images:              d.images,
		Allocator:           allocator,
		RestartingPublisher: d.restartingPublisher,
		IsRestarting: func(id string) bool {
			c, err := h.Containers.Find(id)
			return err == nil && c.Restarting()
		},
		BlockedPorts: d.blockedWebPorts,
		OnPortsChanged: func(held []uint16) {
			d.firewall.ExpectWeb(held)
			h.Ingress.Wake() // a service may be waiting for one
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := k.Run(ctx); err != nil {
			d.log.Error("keep the proxy for routes", "err", err)
		}
	})

	d.stopEdge = func() error { cancel(); running.Wait(); return nil }
	d.onClose(d.stopEdge)
	return k
}

// blockedWebPorts describes the rules of other programs that keep clients from the proxy's ports.
func (d *daemon) blockedWebPorts(ctx context.Context) map[uint16]string {
	blocks, _ := d.firewall.Blocks(ctx) // the repairer logs a failure

	why := map[uint16]string{}
	for _, b := range slices.Backward(blocks) {
		if b.Web {
			why[b.Port] = b.String()
		}
	}
	return why
}

// restartingPublisher names a container that waits for its restart, and will then ask for a TCP port.
func (d *daemon) restartingPublisher(port uint16) string {
	for _, c := range d.host.Containers.All() {
		if c.Status().State != container.StateRestarting {
			continue
		}

		spec := c.Spec()
		asked, _ := ports.Requests(&spec) // its creation has checked them
		if slices.ContainsFunc(asked, func(r portmap.Request) bool { return r.Proto == "tcp" && r.First == port && r.Last == port }) {
			return spec.Name
		}
	}
	return ""
}
