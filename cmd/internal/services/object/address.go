package object

import (
	"context"
	"encoding/json"
	"net/netip"
	"net/url"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// KeyKeptAddress is the prefix of the kept addresses; see KeptAddress.Key.
const KeyKeptAddress = "service-address/"

// KeptAddress reserves an IP address beyond the life of a container. It is either a replica's address, or the virtual
// IP of a removed service. The record refers to the service and the network by name, so that it outlives both.
//
// A replica's reservation is strict while the service and the network with these IDs exist. Otherwise it is only a
// preference: the first choice for a recreated service of that name, and the last choice for all other services.
type KeptAddress struct {
	Replica              // without a slot or a node for a virtual address
	Network   string     `json:"network"` // name
	Address   netip.Addr `json:"address"`
	ServiceID string     `json:"serviceID,omitempty"` // empty for a virtual address
	NetworkID string     `json:"networkID"`

	Rev store.Revision `json:"-"` // of the key
}

// Key returns the address's key in the store.
func (k *KeptAddress) Key() string { return KeptAddressesOn(k.Network) + k.Address.String() }

// KeptAddressesOn returns the prefix of the keys for the network with that name.
func KeptAddressesOn(network string) string { return KeyKeptAddress + url.PathEscape(network) + "/" }

// KeptAddresses returns the addresses below a key prefix. A damaged record is returned without an owner, with the
// network and the address from its key. If fresh is set, it reads from the leader rather than from this host's copy of
// the store.
func KeptAddresses(ctx context.Context, s store.Store, prefix string, fresh bool) ([]KeptAddress, error) {
	pairs, _, err := s.Range(ctx, prefix, fresh)

	var all []KeptAddress
	for _, p := range pairs {
		kept := KeptAddress{Rev: p.Rev}
		_ = json.Unmarshal(p.Value, &kept)

		network, address, _ := strings.Cut(strings.TrimPrefix(p.Key, KeyKeptAddress), "/")
		kept.Network, _ = url.PathUnescape(network)
		kept.Address, _ = netip.ParseAddr(address)
		all = append(all, kept)
	}
	return all, err
}

// AddressPendingError says that a replica cannot start yet, because another host has yet to give up its address. If that host has
// died, the leader takes the address away once it knows.
type AddressPendingError struct{ Err error }

func (e AddressPendingError) Error() string { return e.Err.Error() }

func (e AddressPendingError) Unwrap() error { return e.Err }

// HasOwnAddresses reports whether the task has addresses that the user has fixed, or kept addresses. The task that it
// replaces may still hold them.
func (t *Task) HasOwnAddresses() bool { return len(t.Options.Addresses)+len(t.Addresses) > 0 }
