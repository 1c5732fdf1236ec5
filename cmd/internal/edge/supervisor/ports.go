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
	plainPort, securePort uint16 = 80, 443
	// owner is whom the allocator names. No container can be called so.
	owner = "minictl-edge (the proxy for routes)"

	// Ports that another has had are taken only when they have been free for a while: a web server that restarts keeps them.
	restartGrace = 3 * time.Second
	bootGrace    = 15 * time.Second

	// queueTimeout is how long connections wait for a proxy that does not start. Refused, their clients try another host.
	queueTimeout = 10 * time.Second
)

// tenure says who has had the ports last while this host was to answer. It is stored, so that a reboot changes nothing.
type tenure string

const (
	nobody tenure = ""
	ours   tenure = "proxy"
	theirs tenure = "other"
)

// ports are 80 and 443, in both families. The proxy has all or none.
type ports struct {
	cfg    *Config
	held   bool
	tenure tenure

	notBefore time.Time // the end of bootGrace
	freeSince time.Time
	idleSince time.Time // no proxy accepts
}

func (ps *ports) file() string { return filepath.Join(ps.cfg.Root, "edge-ports") }

// restore takes the ports again if the proxy has had them.
func (ps *ports) restore(ctx context.Context) {
	text, _ := os.ReadFile(ps.file())
	switch ps.tenure = tenure(text); {
	case ps.held, ps.tenure == ours && ps.reserve(ctx) == nil:
		ps.hold()
	case ps.tenure == theirs:
		ps.notBefore = time.Now().Add(bootGrace)
	}
}

// adopt takes the listeners of a running proxy.
func (ps *ports) adopt(plain, secure []*os.File) error {
	var errs []error
	for port, files := range map[uint16][]*os.File{plainPort: plain, securePort: secure} {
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

// take reserves the ports, unless another has them or is about to get them back.
func (ps *ports) take(ctx context.Context, f *facts) error {
	if ps.held {
		return nil
	}

	err := cmp.Or(ps.rival(f, plainPort), ps.rival(f, securePort))
	if err == nil || ps.tenure == ours {
		err = ps.reserve(ctx)
	}
	if err != nil {
		ps.note(theirs)
		ps.notBefore, ps.freeSince = time.Time{}, time.Time{}
		return fmt.Errorf("%w; the proxy starts once ports 80 and 443 are free. To keep this host as it is: "+
			"minictl node update --label-add %s=false %s", err, api.LabelEdge, ps.cfg.Self().Name)
	}

	if ps.freeSince.IsZero() {
		ps.freeSince = time.Now()
	}
	if ps.tenure == theirs && (time.Since(ps.freeSince) < restartGrace || time.Now().Before(ps.notBefore)) {
		ps.cfg.Allocator.Release(owner)
		return errJustFreed
	}

	ps.hold()
	return nil
}

// rival names a service or container that asks for a port on this host, whether or not it has it just now.
func (ps *ports) rival(f *facts, port uint16) error {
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

	if name := ps.cfg.Awaits(port); name != "" {
		names = append(names, "container "+name)
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("port %d is taken: %s publishes it", port, slices.Min(names))
}

// reserve binds each family apart, so that a program which has a port in only one is named too.
func (ps *ports) reserve(ctx context.Context) error {
	for _, ip := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		_, err := ps.cfg.Allocator.Reserve(ctx, owner, []portmap.Request{
			{Proto: "tcp", HostIP: ip, First: plainPort, Last: plainPort}, {Proto: "tcp", HostIP: ip, First: securePort, Last: securePort},
		})
		if err != nil && !errors.Is(err, syscall.EAFNOSUPPORT) { // a kernel without IPv6
			ps.cfg.Allocator.Release(owner)
			return err
		}
	}
	return nil
}

func (ps *ports) hold() {
	ps.held, ps.freeSince = true, time.Time{}
	ps.note(ours)
	ps.cfg.Holds([]uint16{plainPort, securePort})
}

func (ps *ports) release() {
	ps.note(nobody)
	if !ps.held {
		return
	}

	ps.refuse() // a proxy that hangs has the sockets still
	ps.cfg.Allocator.Release(owner)
	ps.held, ps.idleSince = false, time.Time{}
	ps.cfg.Holds(nil)
}

func (ps *ports) note(t tenure) {
	if t == ps.tenure {
		return
	}

	ps.tenure = t
	if err := atomicwriter.WriteFile(ps.file(), []byte(t), 0o600); err != nil {
		ps.cfg.Log.Warn("note who has ports 80 and 443", "err", err)
	}
}

// listen returns listeners for a proxy. The caller closes them, also after an error.
func (ps *ports) listen() (plain, secure []*os.File, err error) {
	if plain, err = ps.cfg.Allocator.Listen(owner, plainPort); err == nil {
		secure, err = ps.cfg.Allocator.Listen(owner, securePort)
	}
	return plain, secure, err
}

// attended says that a proxy accepts.
func (ps *ports) attended() { ps.idleSince = time.Time{} }

// unattended says that none does, and that none could be started.
func (ps *ports) unattended() {
	switch {
	case !ps.held:
	case ps.idleSince.IsZero():
		ps.idleSince = time.Now()
	case time.Since(ps.idleSince) > queueTimeout:
		ps.refuse()
	}
}

func (ps *ports) refuse() {
	if err := errors.Join(ps.cfg.Allocator.Refuse(owner, plainPort), ps.cfg.Allocator.Refuse(owner, securePort)); err != nil {
		ps.cfg.Log.Warn("stop listening on ports 80 and 443", "err", err)
	}
}
