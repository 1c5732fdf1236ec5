// Package wireguard keeps this host's WireGuard device in a network namespace of its own.
//
// The device's UDP socket is in the host's namespace. The device's namespace has no other link, so what is sent there leaves
// the host encrypted or not at all. The device is the kernel's if it has one, and package userspace's otherwise. Either way it
// outlives the daemon, and the next daemon takes it over with its sessions.
package wireguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/wireguard/userspace"
)

// Name is the name of the link, and of its namespace.
const Name = "mini_wg"

// Config configures a Device. On a kernel without WireGuard the running program is executed again: see userspace.Main.
type Config struct {
	Log       *slog.Logger
	NetnsDir  string // where the namespace's file lives; /run/netns makes it visible to `ip netns`
	RunDir    string // a directory for this device alone, emptied by a reboot
	StateDir  string // survives a reboot
	Userspace bool   // make the device with wireguard-go even if the kernel has WireGuard
}

// Device is this host's WireGuard device. Its methods are safe for concurrent use, and must be called from the host's network
// namespace.
type Device struct {
	log       *slog.Logger
	namespace namespace
	process   userspace.Process // wireguard-go, which runs only if the kernel's WireGuard is not used
	runDir    string
	noKernel  bool

	mu     sync.Mutex
	memory memory // each peer's key and last UDP endpoint, saved in a file, and when the peer last sent anything
	last   *Spec  // the spec that the last Set applied; nil if that Set failed
	anew   bool   // the namespace was made, and no Set has succeeded since
}

// New returns a Device. It touches nothing.
func New(c Config) *Device {
	log := c.Log.With("component", "wireguard")
	return &Device{
		log:       log,
		namespace: namespace{path: filepath.Join(c.NetnsDir, Name), anchor: filepath.Join(c.RunDir, "netns")},
		process:   userspace.Process{Dir: c.RunDir, Patience: 5 * time.Second},
		runDir:    c.RunDir,
		noKernel:  c.Userspace,
		memory:    memory{log: log, file: filepath.Join(c.StateDir, "peers.json")},
	}
}

// Namespace returns the path of the namespace's file.
func (d *Device) Namespace() string { return d.namespace.path }

// Set applies the spec to the device, and undoes other programs' changes. It writes only the settings that differ.
func (d *Device) Set(ctx context.Context, spec Spec) (Changes, error) {
	if spec.PrivateKey == (Key{}) || spec.Port == 0 || spec.MTU <= 0 {
		return Changes{}, fmt.Errorf("set up WireGuard: it needs a key, a port and an MTU: %w", errdefs.ErrInvalidArgument)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.memory.load()
	spec.Addresses = slices.Clone(spec.Addresses)
	spec.Peers = admit(spec, d.memory.peers) // drops invalid and duplicate peers

	drift, err := d.set(ctx, spec)
	changes := Changes{Namespace: d.anew}
	if d.last != nil { // without a previous spec, a difference is no repair
		changes.Repaired = drift
	}

	if err != nil {
		d.last = nil
		return changes, fmt.Errorf("set up WireGuard: %w", err)
	}
	d.last, d.anew = &spec, false
	return changes, nil
}

// set implements Set. drift is the number of settings that no longer matched the previous spec.
func (d *Device) set(ctx context.Context, spec Spec) (drift int, err error) {
	made, restored, err := d.namespace.ensure(ctx)
	d.anew = d.anew || made
	drift = count(made, restored)
	if err != nil {
		return drift, err
	}

	in, err := nl.At(d.namespace.path)
	if err != nil {
		return drift, err
	}
	defer in.Close()

	strays, err := removeStrays(in) // links that other programs have put into the namespace
	drift += strays
	if err != nil {
		return drift, err
	}

	link, have, err := d.find(ctx, in)
	if errdefs.IsNotFound(err) {
		link, have, err = d.create(ctx, in)
		drift += count(!made) // a lost namespace has been counted already
	} else if err == nil && d.last != nil {
		drift += linkDrift(in, link, *d.last) + deviceDrift(*d.last, have)
	}
	if err != nil {
		return drift, err
	}

	if d.last == nil || !link.Up { // the link is an earlier daemon's, or new
		d.tune(in, link) // sets the GRO flush timeout, for throughput
	}

	// Run all three steps even if one fails: a removed peer must be disconnected even if the UDP port is in use.
	err = errors.Join(d.setPort(ctx, link, have, spec.Port), setLink(in, link, spec), d.setPeers(ctx, link, have, spec))
	if errors.Is(err, unix.EADDRINUSE) {
		err = fmt.Errorf("UDP port %d is taken: end the program that has it, which `ss -ulpn sport = %[1]d` shows: %w", spec.Port, err)
	}
	return drift, err
}

func (d *Device) setPort(ctx context.Context, link nl.Link, have *wgtypes.Device, port uint16) error {
	if have.ListenPort == int(port) {
		return nil
	}
	return d.backend(link).Configure(ctx, wgtypes.Config{ListenPort: new(int(port))})
}

// setPeers applies the spec's key and peers. It first records where the peers' packets come from, and saves these
// endpoints afterwards.
func (d *Device) setPeers(ctx context.Context, link nl.Link, have *wgtypes.Device, spec Spec) error {
	d.memory.observe(have, time.Now())
	if err := configurePeers(ctx, d.backend(link), spec, have, d.memory.peers); err != nil {
		return err
	}

	d.memory.keep(spec.Peers)
	return nil
}

// SetEndpoint overrides a peer's endpoint; the zero value keeps the current endpoint. If the peer has been silent,
// SetEndpoint also drops its session, so that the next packet starts a handshake at once instead of after up to 15
// seconds. That also clears the timestamp of the peer's last handshake. WireGuard rejects older timestamps as replays,
// so a peer could otherwise not connect after its clock was set back.
func (d *Device) SetEndpoint(ctx context.Context, id string, endpoint netip.AddrPort) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if err := d.aim(ctx, id, endpoint); err != nil {
		return fmt.Errorf("aim WireGuard at %s for peer %s: %w", endpoint, id, err)
	}
	return nil
}

// aim implements SetEndpoint. d.mu must be held.
func (d *Device) aim(ctx context.Context, id string, endpoint netip.AddrPort) error {
	if endpoint.IsValid() && !usable(endpoint).IsValid() {
		return errdefs.ErrInvalidArgument
	}

	link, have, err := d.read(ctx)
	if err != nil {
		return err
	}

	known := d.memory.peers[id]
	peer, ok := byKey(have)[known.Key]
	if !ok {
		return errdefs.ErrNotFound
	}

	steps := []wgtypes.PeerConfig{{PublicKey: peer.PublicKey}}
	if endpoint = cmp.Or(usable(endpoint), endpointOf(peer)); endpoint.IsValid() {
		steps[0].Endpoint = net.UDPAddrFromAddrPort(endpoint)
	}
	if d.memory.silent(known.Key, time.Now()) {
		// Removing the peer and adding it again drops its session.
		steps[0].AllowedIPs = peer.AllowedIPs
		steps = slices.Insert(steps, 0, wgtypes.PeerConfig{PublicKey: peer.PublicKey, Remove: true})
	}
	return d.backend(link).Configure(ctx, wgtypes.Config{Peers: steps})
}

// Status asks the device. It returns ErrNotFound if there is none.
func (d *Device) Status() (Status, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	link, have, err := d.read(context.Background())
	if err != nil {
		return Status{}, fmt.Errorf("read WireGuard's state: %w", err)
	}

	status := Status{Userspace: link.Kind != kindKernel, Peers: make(map[string]PeerStatus)}
	peers := byKey(have)
	for id, known := range d.memory.peers {
		if p, ok := peers[known.Key]; ok {
			status.Peers[id] = PeerStatus{
				Endpoint: endpointOf(p), Handshake: p.LastHandshakeTime, Received: uint64(p.ReceiveBytes), Sent: uint64(p.TransmitBytes),
			}
		}
	}
	return status, nil
}

// read returns the link and the device's state, and records the peers' endpoints and activity in d.memory.
func (d *Device) read(ctx context.Context) (nl.Link, *wgtypes.Device, error) {
	in, err := nl.At(d.namespace.path)
	if err != nil {
		return nl.Link{}, nil, err
	}
	defer in.Close()

	link, err := in.Link(Name)
	if err != nil {
		return link, nil, err
	}

	have, err := d.backend(link).Device(ctx)
	if err != nil {
		return link, nil, err
	}

	d.memory.load()
	d.memory.observe(have, time.Now())
	return link, have, nil
}

// Remove removes the device with its process, its namespace and its files, whichever exist.
func (d *Device) Remove(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.last, d.anew = nil, false
	err := errors.Join(d.process.Stop(ctx), d.namespace.remove(), d.memory.forget())
	if err != nil {
		return fmt.Errorf("remove WireGuard: %w", err)
	}

	_ = os.Remove(d.runDir) // unless it holds something else
	return nil
}

// count returns how many of the conditions hold.
func count(conditions ...bool) (n int) {
	for _, c := range conditions {
		if c {
			n++
		}
	}
	return n
}
