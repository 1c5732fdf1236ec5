package encryption

import (
	"context"
	"fmt"
	"math"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// Phase is how far a cluster is with encryption.
type Phase string

// The phases.
const (
	Off       Phase = ""
	Preparing Phase = "preparing" // hosts bring their WireGuard tunnels up, but still send in clear
	On        Phase = "on"        // containers' packets go only through the tunnels
)

// Settings is the value of keyspace.Encryption.
type Settings struct {
	Phase      Phase  `json:"phase,omitempty"`
	Generation uint64 `json:"generation,omitempty"` // raised by each key rotation; hosts replace older keys
	MTU        int    `json:"mtu,omitempty"`        // of the paths between hosts, in bytes; 0: that of their interfaces

	Plain PlainText `json:"plain,omitempty"` // means nothing in the phase On
}

// Change is what an operator asks for. Fields that are nil or false change nothing.
type Change struct {
	Encrypt    *bool // false calls a switch off, and allows plain text on public addresses
	RotateKeys bool
	MTU        *int
}

// The range of Settings.MTU. The minimum is the 576 bytes that every IPv4 host must accept (RFC 791), plus 130 bytes
// for the headers of VXLAN and WireGuard. The maximum is a jumbo frame.
const minMTU, maxMTU = 576 + 130, 9216

// read returns the settings. found is false if the store has none, as also while a replica is being refilled.
func read(ctx context.Context, s store.Store, fresh bool) (set Settings, unchanged store.Cond, found bool, err error) {
	unchanged, err = store.GetJSON(ctx, s, keyspace.Encryption, fresh, &set)

	return set, unchanged, unchanged.Rev != 0, err
}

// given returns the effective settings. If any manager encrypts, the phase is On, even if the store has lost that.
func (set Settings) given(nodes map[node.ID]node.Node) Settings {
	if node.ManagerEncrypts(nodes) {
		set.Phase = On
	}

	return set
}

// with returns the settings after a change, or why that is refused.
func (set Settings) with(c Change, nodes map[node.ID]node.Node) (Settings, error) {
	set = set.given(nodes)
	was := set

	switch {
	case c.Encrypt == nil:
	case !*c.Encrypt && set.Phase == On:
		return set, errdefs.ErrFailedPrecondition.WithMessage("encryption cannot be turned off: a host encrypts until it leaves the cluster")
	case !*c.Encrypt:
		set.Phase, set.Plain = Off, PlainAnywhere
	case set.Phase == Off:
		set.Phase = Preparing
	}

	if c.RotateKeys {
		if was.Phase == Preparing {
			return set, errdefs.ErrFailedPrecondition.WithMessage("there are no keys to rotate yet: " + node.SwitchUnderWay)
		}
		if was.Phase != On {
			return set, errdefs.ErrFailedPrecondition.WithMessage("this cluster is not encrypted, so it has no keys to rotate: " +
				"run `minictl cluster update --encrypt` first")
		}
		set.Generation = max(set.Generation, newestKey(nodes)) + 1
	}

	if c.MTU != nil {
		if err := CheckMTU(*c.MTU); err != nil {
			return set, err
		}
		set.MTU = *c.MTU
	}

	// Check the members only if the change asks something new of them. Nothing may block a key rotation once the cluster encrypts.
	if set == was || set.Phase == On || set.Phase == Off && set.MTU == 0 {
		return set, nil
	}

	return set, checkMembers(nodes)
}

// newestKey returns the highest generation of the hosts' keys, which may exceed that of a restored store. It ignores
// huge generations, so that a bad record cannot overflow the counter.
func newestKey(nodes map[node.ID]node.Node) (generation uint64) {
	for _, n := range nodes {
		if n.Tunnel.Generation < math.MaxUint32 {
			generation = max(generation, n.Tunnel.Generation)
		}
	}

	return generation
}

// CheckMTU returns an error unless Settings.MTU can have that value.
func CheckMTU(mtu int) error {
	if mtu == 0 || minMTU <= mtu && mtu <= maxMTU {
		return nil
	}

	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
		"invalid data path MTU %d: want %d to %d, or 0 for that of the hosts' interfaces", mtu, minMTU, maxMTU))
}

// checkMembers returns an error unless all hosts can have tunnels to each other.
func checkMembers(nodes map[node.ID]node.Node) error {
	for _, n := range nodes {
		if twin, ok := twinOf(n.ID, nodes); ok && n.ID < twin.ID {
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("by rare chance %s and %s would have the same address in the tunnel: "+
				"run `minictl cluster leave` on one of them, and join it again", n.Name, twin.Name))
		}
	}

	return nil
}

// twinOf returns another node with the same ID.Number, and therefore the same address in the tunnel.
func twinOf(id node.ID, nodes map[node.ID]node.Node) (node.Node, bool) {
	for _, n := range nodes {
		if n.ID != id && n.ID.Number() == id.Number() {
			return n, true
		}
	}

	return node.Node{}, false
}

// NumberTaken reports whether a joining host needs another ID, because a member has its address in the tunnel.
func NumberTaken(id node.ID, nodes map[node.ID]node.Node) bool {
	_, taken := twinOf(id, nodes)

	return taken
}

// Admit returns the Tunnel of a joining host's first record, so that it never sends in clear in an encrypted cluster. Any other
// cluster refuses a host that would bring plain text to a public address.
func Admit(ctx context.Context, s store.Store, joining node.Node, nodes map[node.ID]node.Node) (node.Tunnel, error) {
	set, _, _, err := read(ctx, s, true)
	if err != nil {
		return node.Tunnel{}, err
	}

	return node.Tunnel{Encrypted: set.given(nodes).Phase == On}, set.checkPlain(joining, nodes)
}

// Begun reports whether the cluster encrypts or prepares to, so that a host which encrypts already will reach the others.
func Begun(ctx context.Context, s store.Store, nodes map[node.ID]node.Node) (bool, error) {
	set, _, _, err := read(ctx, s, true)

	return set.given(nodes).Phase != Off, err
}
