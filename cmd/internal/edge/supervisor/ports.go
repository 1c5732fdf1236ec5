package supervisor

import (
	"cmp"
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
	"github.com/moby/sys/atomicwriter"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver/portmap"
)

const (
	httpPort, httpsPort uint16 = 80, 443
	// owner is whom the allocator names. No container can be called so.
	owner = "minictl-edge (the proxy for routes)"

	// Ports that another has had are taken only when they have been free for a while: a web server that restarts keeps them.
	restartGrace = 3 * time.Second
	bootGrace    = 15 * time.Second

	// queueTimeout is how long connections wait for a proxy that does not start. Refused, their clients try another host.
	queueTimeout = 10 * time.Second
)

// portHolder says who has had the ports last while this host was to answer. It is stored, so that a reboot changes nothing.
type portHolder string

const (
	holderNone  portHolder = ""
	holderProxy portHolder = "proxy"
	holderOther portHolder = "other"
)

// webPorts are 80 and 443, in both families. The proxy has all or none.
type webPorts struct {
	cfg        *Config
	held       bool
	lastHolder portHolder

	notBefore time.Time // the end of bootGrace
	freeSince time.Time
	idleSince time.Time // no proxy accepts
}

func (ps *webPorts) file() string { return filepath.Join(ps.cfg.DataRoot, "edge-ports") }

// restore takes the ports again if the proxy has had them.
func (ps *webPorts) restore(ctx context.Context) {
	text, _ := os.ReadFile(ps.file())
	switch ps.lastHolder = portHolder(text); {
	case ps.held, ps.lastHolder == holderProxy && ps.reserve(ctx) == nil:
		ps.markHeld()
	case ps.lastHolder == holderOther:
		ps.notBefore = time.Now().Add(bootGrace)
	}
}

// adopt takes the listeners of a running proxy.
func (ps *webPorts) adopt(plain, secure []*os.File) error {
	var errs []error
	for port, files := range map[uint16][]*os.File{httpPort: plain, httpsPort: secure} {
		if len(files) == 0 {
			errs = append(errs, fmt.Errorf("it has no listener for port %d", port))
		}
		for _, f := range files {
			errs = append(errs, ps.cfg.Allocator.Adopt(owner, port, f))
		}
	}

	err := errors.Join(errs...)
	if ps.held = ps.held || err == nil; !ps.held {
		ps.cfg.Allocator.Release(owner)
	}
	return err
}

var errJustFreed = errors.New("ports 80 and 443 are free, and are taken in a moment unless the program that had them comes back")

// acquire reserves the ports, unless another has them or is about to get them back.
func (ps *webPorts) acquire(ctx context.Context, f *clusterState) error {
	if ps.held {
		return nil
	}

	err := cmp.Or(ps.checkNotPublished(f, httpPort), ps.checkNotPublished(f, httpsPort))
	if err == nil || ps.lastHolder == holderProxy {
		err = ps.reserve(ctx)
	}
	if err != nil {
		ps.setLastHolder(holderOther)
		ps.notBefore, ps.freeSince = time.Time{}, time.Time{}
		return fmt.Errorf("%w; the proxy starts once ports 80 and 443 are free. To keep this host as it is: "+
			"minictl node update --label-add %s=false %s", err, api.LabelEdge, ps.cfg.Self().Name)
	}

	if ps.freeSince.IsZero() {
		ps.freeSince = time.Now()
	}
	if ps.lastHolder == holderOther && (time.Since(ps.freeSince) < restartGrace || time.Now().Before(ps.notBefore)) {
		ps.cfg.Allocator.Release(owner)
		return errJustFreed
	}

	ps.markHeld()
	return nil
}

// checkNotPublished names a service or container that asks for a port on this host, whether or not it has it just now.
func (ps *webPorts) checkNotPublished(f *clusterState, port uint16) error {
	publishes := func(e swarm.Endpoint, onHost bool) bool {
		return slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool {
			return p.PublishedPort == uint32(port) && cmp.Or(string(p.Protocol), "tcp") == "tcp" &&
				onHost == (p.PublishMode == swarm.PortConfigPublishModeHost)
		})
	}

	var names []string
	for _, s := range f.services {
		if publishes(s.Endpoint, false) {
			names = append(names, "service "+s.Spec.Name)
		}
	}

	self := string(ps.cfg.Self().ID)
	for _, t := range f.tasks {
		if t.Host() == self && !t.Ended() && publishes(t.Endpoint, true) {
			names = append(names, "service "+t.Name)
		}
	}

	if name := ps.cfg.RestartingPublisher(port); name != "" {
		names = append(names, "container "+name)
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("port %d is taken: %s publishes it", port, slices.Min(names))
}

// reserve binds each family apart, so that a program which has a port in only one is named too.
func (ps *webPorts) reserve(ctx context.Context) error {
	for _, ip := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		_, err := ps.cfg.Allocator.Reserve(ctx, owner, []portmap.Request{
			{Proto: "tcp", HostIP: ip, First: httpPort, Last: httpPort}, {Proto: "tcp", HostIP: ip, First: httpsPort, Last: httpsPort},
		})
		if err != nil && !errors.Is(err, syscall.EAFNOSUPPORT) { // a kernel without IPv6
			ps.cfg.Allocator.Release(owner)
			return err
		}
	}
	return nil
}

func (ps *webPorts) markHeld() {
	ps.held, ps.freeSince = true, time.Time{}
	ps.setLastHolder(holderProxy)
	ps.cfg.OnPortsChanged([]uint16{httpPort, httpsPort})
}

func (ps *webPorts) release() {
	ps.setLastHolder(holderNone)
	if !ps.held {
		return
	}

	ps.refuse() // a proxy that hangs has the sockets still
	ps.cfg.Allocator.Release(owner)
	ps.held, ps.idleSince = false, time.Time{}
	ps.cfg.OnPortsChanged(nil)
}

func (ps *webPorts) setLastHolder(t portHolder) {
	if t == ps.lastHolder {
		return
	}

	ps.lastHolder = t
	if err := atomicwriter.WriteFile(ps.file(), []byte(t), 0o600); err != nil {
		ps.cfg.Log.Warn("note who has ports 80 and 443", "err", err)
	}
}

// listen returns listeners for a proxy. The caller closes them, also after an error.
func (ps *webPorts) listen() (plain, secure []*os.File, err error) {
	if plain, err = ps.cfg.Allocator.Listen(owner, httpPort); err == nil {
		secure, err = ps.cfg.Allocator.Listen(owner, httpsPort)
	}
	return plain, secure, err
}

// markAccepting says that a proxy accepts.
func (ps *webPorts) markAccepting() { ps.idleSince = time.Time{} }

// markNotAccepting says that none does, and that none could be started.
func (ps *webPorts) markNotAccepting() {
	switch {
	case !ps.held:
	case ps.idleSince.IsZero():
		ps.idleSince = time.Now()
	case time.Since(ps.idleSince) > queueTimeout:
		ps.refuse()
	}
}

func (ps *webPorts) refuse() {
	if err := errors.Join(ps.cfg.Allocator.Refuse(owner, httpPort), ps.cfg.Allocator.Refuse(owner, httpsPort)); err != nil {
		ps.cfg.Log.Warn("stop listening on ports 80 and 443", "err", err)
	}
}
