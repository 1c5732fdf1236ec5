package fastpath

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// The fast path forwards VXLAN packets with BPF, and so bypasses the firewall. To obey the firewall anyway, the hosts
// send each other probes: empty VXLAN packets that pass through the kernel as usual. A probe that arrives gives its
// sender a lease, an entry in a BPF map with an expiry time. When this host's next probe to that peer leaves the
// interface, a BPF program copies the lease and the probe's MAC addresses into the peer's route, an entry in a second
// map. Packets take the fast path only while the route has not expired, so probes must get through in both directions.

const (
	// ProbeInterval is how often Host.Probe must be called.
	ProbeInterval = 400 * time.Millisecond
	// leaseTime outlasts one lost probe. Together with the interval, it bounds how long a new firewall rule has no effect.
	leaseTime = 1400 * time.Millisecond
	// probeVNI is below the VNIs of networks. A probe has no inner frame, so no VXLAN device would accept it anyway.
	probeVNI = 254
)

// peer is another host's IPv4 address.
type peer = [4]byte

// prober tests whether the firewall allows VXLAN traffic. It sends probes through the kernel's usual path, and reads
// the peers' probes that the firewall has accepted.
type prober struct {
	sender, receiver int // sockets
	port             int
	payload          []byte
}

func newProber(self netip.AddrPort, payload []byte) (*prober, error) {
	p := &prober{port: int(self.Port()), payload: payload}
	var senderErr, receiverErr error
	p.sender, senderErr = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)

	// The port belongs to the VXLAN devices. A raw socket gets a copy of each packet that has passed the firewall (raw(7)).
	p.receiver, receiverErr = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.IPPROTO_UDP)

	address := &unix.SockaddrInet4{Addr: self.Addr().As4()}
	err := cmp.Or(senderErr, receiverErr, p.passOnlyProbes(), unix.Bind(p.sender, address), unix.Bind(p.receiver, address))
	if err == nil {
		_, err = p.connect(address.Addr) // an unconnected socket would be an open port
	}
	if err != nil {
		p.close()
		return nil, fmt.Errorf("open the sockets for probes: %w", err)
	}
	return p, nil
}

// passOnlyProbes attaches a socket filter to the receiver that checks the IP header, the UDP port and the VNI.
func (p *prober) passOnlyProbes() error {
	word := wireVNI(probeVNI)
	// The offsets count from the Ethernet header, but a raw socket's packets begin at the IP header, outerIP.
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 0},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: plainIPv4, Jf: 5},
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: udpPort - outerIP},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: uint32(p.port), Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: vxlanVNI - outerIP},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: binary.BigEndian.Uint32(word[:]), Jf: 1},
		{Code: unix.BPF_RET, K: overhead}, // accept this many bytes, which cover a whole probe
		{Code: unix.BPF_RET, K: 0},        // each failed test jumps here
	}
	return unix.SetsockoptSockFprog(p.receiver, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
}

func (p *prober) close() {
	_ = unix.Close(p.sender)
	_ = unix.Close(p.receiver)
}

// received returns the peers whose probes have arrived since the last call.
func (p *prober) received() map[peer]bool {
	heard := map[peer]bool{}
	header := make([]byte, ipSize)
	for range 4 * maxPeers { // a flood must not keep the caller here
		if n, _ := unix.Read(p.receiver, header); n < ipSize {
			break
		}
		heard[peer(header[outerSource-outerIP:])] = true
	}
	return heard
}

// connect directs the next probe to a peer, and returns the MTU of the path.
func (p *prober) connect(to peer) (mtu int, err error) {
	if err := unix.Connect(p.sender, &unix.SockaddrInet4{Addr: to, Port: p.port}); err != nil {
		return 0, err
	}
	_, _ = unix.GetsockoptInt(p.sender, unix.SOL_SOCKET, unix.SO_ERROR) // clear the previous peer's pending error
	return unix.GetsockoptInt(p.sender, unix.IPPROTO_IP, unix.IP_MTU)
}

// send sends a probe to the connected peer. Errors are ignored: without probes, the peer's route expires.
func (p *prober) send() { _, _ = unix.Write(p.sender, p.payload) }

// monotonicNow returns the time in nanoseconds on the clock that the BPF programs use.
func monotonicNow() uint64 {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // every kernel has it
	return uint64(now.Nano())
}

// renewLeases extends the lease of each peer from which a probe has arrived, and probes all peers. h.mu must be held.
func (h *Host) renewLeases() (state State) {
	now := monotonicNow()
	heard := h.prober.received()
	if now-h.lastRenewal > uint64(ProbeInterval*3/2) {
		clear(heard) // the daemon was stalled, so these probes may predate a new firewall rule
	}
	h.lastRenewal = now

	peers := map[peer]bool{}
	for _, nw := range h.networks {
		maps.Copy(peers, nw.peers)
	}
	for address := range h.peers {
		if !peers[address] {
			_ = h.leases.Delete(address) // the peer may have no lease
			_ = h.routes.Delete(address)
		}
	}
	h.peers = peers

	for address := range peers {
		mtu, err := h.prober.connect(address)
		if err == nil && heard[address] {
			err = h.leases.Put(address, lease{Until: now + uint64(leaseTime), MTU: uint32(mtu)})
		}
		if err == nil {
			h.prober.send()
		}

		var learned route
		if h.routes.Lookup(address, &learned) == nil && learned.Lease.Until > now {
			state.Active++
		}
	}
	state.Peers = len(peers)
	return state
}
