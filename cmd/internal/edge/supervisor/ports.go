package supervisor

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/atomicfile"
)

const (
	httpPort  uint16 = 80
	httpsPort uint16 = 443

	// portOwner is the proxy's name in the port allocator and in its errors. It is not a valid container name.
	portOwner = "minictl-edge (the proxy for routes)"

	// A web server must not lose its ports to the proxy while it restarts. So after another program has held the
	// ports, the proxy waits until they have been free for restartGrace. After a start of the daemon, it also waits
	// up to bootGrace for the program that held the ports before.
	restartGrace = 3 * time.Second
	bootGrace    = 15 * time.Second

	// queueTimeout is how long connections may queue while no proxy can be started.
	queueTimeout = 10 * time.Second
)

var errJustFreed = errors.New("ports 80 and 443 are free, and are taken in a moment unless the program that had them comes back")

// portHolder says who last held ports 80 and 443 while this host should have run a proxy. It is saved on disk, so
// that the ports do not change hands at a reboot.
type portHolder string

const (
	holderNone  portHolder = ""
	holderProxy portHolder = "proxy"
	holderOther portHolder = "other" // another program, container or service
)

// webPorts reserves ports 80 and 443, on IPv4 and IPv6, for the reverse proxy. It holds all of them or none.
type webPorts struct {
	cfg        *Config
	held       bool
	lastHolder portHolder

	bootGraceEnd      time.Time
	freeSince         time.Time // when acquire first found the ports free
	notAcceptingSince time.Time // since when the ports are held although no proxy accepts connections
}

func (p *webPorts) lastHolderFile() string { return filepath.Join(p.cfg.DataRoot, "edge-ports") }

// restore runs when the daemon starts. It reserves the ports again if the proxy held them last.
func (p *webPorts) restore(ctx context.Context) {
	saved, _ := os.ReadFile(p.lastHolderFile())
	p.lastHolder = portHolder(saved)

	switch {
	case p.held: // adopted from a running proxy
		p.markHeld()
	case p.lastHolder == holderProxy:
		// If this fails, acquire tries again and reports the error.
		if err := p.reserve(ctx); err == nil {
			p.markHeld()
		}
	case p.lastHolder == holderOther:
		p.bootGraceEnd = time.Now().Add(bootGrace)
	}
}

// adopt registers the listening sockets of an already running proxy with the allocator.
func (p *webPorts) adopt(httpSockets, httpsSockets []*os.File) error {
	var errs []error
	for port, sockets := range map[uint16][]*os.File{httpPort: httpSockets, httpsPort: httpsSockets} {
		if len(sockets) == 0 {
			errs = append(errs, fmt.Errorf("it has no listener for port %d", port))
		}
		for _, socket := range sockets {
			errs = append(errs, p.cfg.Allocator.Adopt(portOwner, port, socket))
		}
	}

	if err := errors.Join(errs...); err != nil {
		// Undo the partial adoption, unless the ports were already adopted from another proxy.
		if !p.held {
			p.cfg.Allocator.Release(portOwner)
		}
		return err
	}
	p.held = true
	return nil
}

// acquire reserves the ports, unless something else holds them or is about to take them back.
func (p *webPorts) acquire(ctx context.Context, state *clusterState) error {
	if p.held {
		return nil
	}

	err := p.checkNotPublished(state, httpPort)
	if err == nil {
		err = p.checkNotPublished(state, httpsPort)
	}
	// If the proxy held the ports last, it goes before a service or container that only asks for them.
	if err == nil || p.lastHolder == holderProxy {
		err = p.reserve(ctx)
	}
	if err != nil {
		p.setLastHolder(holderOther)
		p.bootGraceEnd = time.Time{}
		p.freeSince = time.Time{}
		return fmt.Errorf("%w; the proxy starts once ports 80 and 443 are free. To keep this host as it is: "+
			"minictl node update --label-add %s=false %s", err, api.LabelEdge, p.cfg.Self().Name)
	}

	if p.freeSince.IsZero() {
		p.freeSince = time.Now()
	}
	inGracePeriod := time.Since(p.freeSince) < restartGrace || time.Now().Before(p.bootGraceEnd)
	if p.lastHolder == holderOther && inGracePeriod {
		// The other program may only be restarting. Leave the ports free for it.
		p.cfg.Allocator.Release(portOwner)
		return errJustFreed
	}

	p.markHeld()
	return nil
}

// checkNotPublished returns an error if a service or a restarting container is configured to publish port on this
// host, whether or not it has bound the port at this moment.
func (p *webPorts) checkNotPublished(state *clusterState, port uint16) error {
	isThisPort := func(config api.ServicePort) bool {
		return config.PublishedPort == uint32(port) && (config.Protocol == "" || config.Protocol == "tcp")
	}
	inIngressMode := func(config api.ServicePort) bool {
		return isThisPort(config) && config.PublishMode != swarm.PortConfigPublishModeHost
	}
	inHostMode := func(config api.ServicePort) bool {
		return isThisPort(config) && config.PublishMode == swarm.PortConfigPublishModeHost
	}

	// A port in ingress mode is published on every host.
	var publishers []string
	for _, service := range state.services {
		if slices.ContainsFunc(service.Endpoint.Ports, inIngressMode) {
			publishers = append(publishers, "service "+service.Spec.Name)
		}
	}

	// A port in host mode is published only where a task of the service runs.
	self := string(p.cfg.Self().ID)
	for _, task := range state.tasks {
		runsHere := task.Host() == self && !task.Ended()
		if runsHere && slices.ContainsFunc(task.Endpoint.Ports, inHostMode) {
			publishers = append(publishers, "service "+task.Name)
		}
	}

	if name := p.cfg.RestartingPublisher(port); name != "" {
		publishers = append(publishers, "container "+name)
	}
	if len(publishers) == 0 {
		return nil
	}
	return fmt.Errorf("port %d is taken: %s publishes it", port, slices.Min(publishers))
}

// reserve binds the ports. After an error, none of them is bound.
func (p *webPorts) reserve(ctx context.Context) error {
	// Bind IPv4 and IPv6 separately, so that the error also names a program that holds a port in only one family.
	for _, ip := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		_, err := p.cfg.Allocator.Reserve(ctx, portOwner, []portmap.Request{
			{Proto: "tcp", HostIP: ip, First: httpPort, Last: httpPort},
			{Proto: "tcp", HostIP: ip, First: httpsPort, Last: httpsPort},
		})
		if errors.Is(err, syscall.EAFNOSUPPORT) {
			continue // the kernel has no IPv6
		}
		if err != nil {
			p.cfg.Allocator.Release(portOwner)
			return err
		}
	}
	return nil
}

// markHeld records and announces that the ports now belong to the proxy.
func (p *webPorts) markHeld() {
	p.held = true
	p.freeSince = time.Time{}
	p.setLastHolder(holderProxy)
	p.cfg.OnPortsChanged([]uint16{httpPort, httpsPort})
}

// release gives the ports up, when this host should no longer run a proxy.
func (p *webPorts) release() {
	p.setLastHolder(holderNone)
	if !p.held {
		return
	}

	// Closing the daemon's descriptors is not enough: a proxy that hangs still has the same sockets open.
	p.refuseConnections()
	p.cfg.Allocator.Release(portOwner)
	p.held = false
	p.notAcceptingSince = time.Time{}
	p.cfg.OnPortsChanged(nil)
}

func (p *webPorts) setLastHolder(holder portHolder) {
	if holder == p.lastHolder {
		return
	}

	p.lastHolder = holder
	if err := atomicfile.Write(p.lastHolderFile(), []byte(holder)); err != nil {
		p.cfg.Log.Warn("note who has ports 80 and 443", "err", err)
	}
}

// listen returns listening sockets to pass to a proxy. The caller closes them, also after an error.
func (p *webPorts) listen() (httpSockets, httpsSockets []*os.File, err error) {
	httpSockets, err = p.cfg.Allocator.Listen(portOwner, httpPort)
	if err != nil {
		return httpSockets, nil, err
	}
	httpsSockets, err = p.cfg.Allocator.Listen(portOwner, httpsPort)
	return httpSockets, httpsSockets, err
}

// markAccepting records that a proxy accepts connections.
func (p *webPorts) markAccepting() { p.notAcceptingSince = time.Time{} }

// markNotAccepting records that no proxy accepts connections, and that starting a proxy has failed.
func (p *webPorts) markNotAccepting() {
	if !p.held {
		return
	}

	if p.notAcceptingSince.IsZero() {
		p.notAcceptingSince = time.Now()
	} else if time.Since(p.notAcceptingSince) > queueTimeout {
		// Stop queueing: a client whose connection is refused tries another host.
		p.refuseConnections()
	}
}

// refuseConnections stops listening on the ports, which stay reserved.
func (p *webPorts) refuseConnections() {
	httpErr := p.cfg.Allocator.Refuse(portOwner, httpPort)
	httpsErr := p.cfg.Allocator.Refuse(portOwner, httpsPort)
	if err := errors.Join(httpErr, httpsErr); err != nil {
		p.cfg.Log.Warn("stop listening on ports 80 and 443", "err", err)
	}
}
