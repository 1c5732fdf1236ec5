// Package paths connects hosts through WireGuard, directly where that works and otherwise through a relay.
//
// WireGuard takes a source address from one peer only, so two hosts would have to agree on their path, and lose packets
// whenever they did not. Instead each host has one address for each lane, that is, each way to reach it: directly, or
// through one of the hosts that act as relays. All lanes are open all the time. A sender picks one by the address that
// it sends to, without coordinating with the receiver. The first byte of an address names the lane, and the other three
// are the host's number (A and B below).
//
//	248.A ─────────────────────▶ 248.B
//	249.A ──▶ first relay ─────▶ 249.B
//	250.A ──▶ second relay ────▶ 250.B
//
// Every peer is pinged once a second. That finds the lanes that work, measures them, and keeps routers' NAT mappings
// open.
package paths

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/minictl/minictl/netdriver/wireguard"
	"github.com/minictl/minictl/runtime/wait"
)

// Device is this host's WireGuard device.
type Device interface {
	Namespace() string
	Set(ctx context.Context, s wireguard.Spec) (wireguard.Changes, error)
	SetEndpoint(ctx context.Context, id string, endpoint netip.AddrPort) error
	Remove(ctx context.Context) error
}

// Config is what Paths is built from.
type Config struct {
	Log    *slog.Logger
	Device Device
	File   string // keeps the lanes in use for the next daemon
}

// Paths is this host's paths to the others. It is safe for concurrent use.
type Paths struct {
	cfg      Config
	answered wait.Wakeup // signalled by a reply on a lane that was not working

	op     sync.Mutex // held while the device or pinger is used
	pinger *pinger    // nil while there is no tunnel

	mu        sync.Mutex
	spec      Spec
	seq       uint16                  // the sequence number of the latest round of pings
	histories map[netip.Addr]*history // the recent pings, by a peer's address in a lane
	lanes     map[string]lane         // the lane in use, by peer ID; direct if missing
	silent    map[string]int          // rounds since a peer's last direct answer
}

// New returns Paths with the lanes that an earlier daemon chose. It does not touch the kernel.
func New(cfg Config) *Paths {
	p := &Paths{
		cfg: cfg, answered: wait.NewWakeup(),
		histories: map[netip.Addr]*history{}, lanes: map[string]lane{}, silent: map[string]int{},
	}

	var lanes map[string]lane
	if b, err := os.ReadFile(cfg.File); err == nil && json.Unmarshal(b, &lanes) == nil && lanes != nil {
		p.lanes = lanes
	}

	return p
}

// Set brings the tunnel up, or corrects it.
func (p *Paths) Set(ctx context.Context, s Spec) (wireguard.Changes, error) {
	p.op.Lock()
	defer p.op.Unlock()

	s = s.distinct() // drops peers with a duplicate key or number

	p.mu.Lock()
	pingNow := !reflect.DeepEqual(p.spec, s)
	p.spec = s
	p.mu.Unlock()

	changes, err := p.cfg.Device.Set(ctx, s.device())
	if changes.Namespace { // the device's namespace is new, so the pinger's socket no longer works
		p.stopPinger()

		// Without a pinger no losses are recorded, so the old replies would keep the lanes marked as working.
		p.mu.Lock()
		clear(p.histories)
		p.mu.Unlock()
	}
	if err != nil {
		return changes, err
	}

	if p.pinger == nil {
		pingNow = true
		if p.pinger, err = listen(p.cfg.Device.Namespace(), p.noteAnswer); err != nil {
			return changes, err
		}
	}

	if pingNow || changes.Repaired > 0 {
		p.ping() // which begins the handshakes
	}

	return changes, nil
}

// Clear removes the tunnel.
func (p *Paths) Clear(ctx context.Context) error {
	p.op.Lock()
	defer p.op.Unlock()

	p.stopPinger()

	p.mu.Lock()
	p.spec = Spec{}
	clear(p.histories)
	clear(p.lanes)
	p.mu.Unlock()

	err := os.Remove(p.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	return errors.Join(err, p.cfg.Device.Remove(ctx))
}

// Close stops the pings. The tunnel stays.
func (p *Paths) Close() {
	p.op.Lock()
	defer p.op.Unlock()

	p.stopPinger()
}

func (p *Paths) stopPinger() {
	if p.pinger != nil {
		p.pinger.close()
		p.pinger = nil
	}
}

// Path is the way to one peer.
type Path struct {
	Relay     string // the relay's ID, or empty for a direct path
	Works     bool
	RoundTrip time.Duration
	Loss      float64 // 0 to 1
}

// All returns the paths by the peers' IDs.
func (p *Paths) All() map[string]Path {
	p.mu.Lock()
	defer p.mu.Unlock()

	all, now := map[string]Path{}, time.Now()
	for _, peer := range p.spec.Peers {
		l := p.lanes[peer.ID]
		h := p.history(l.address(peer.Number))

		path := Path{Relay: p.spec.relayOf(l), Works: h.works(now)}
		path.RoundTrip, path.Loss = h.figures(now)
		all[peer.ID] = path
	}

	return all
}

// Address returns where packets for a host are to be sent at the moment.
func (p *Paths) Address(id string, number uint32) netip.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.lanes[id].address(number)
}

// history returns the ping history of an address, or a new, unregistered history. Callers hold mu.
func (p *Paths) history(a netip.Addr) *history {
	if h := p.histories[a]; h != nil {
		return h
	}

	return &history{}
}
