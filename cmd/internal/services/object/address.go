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

// KeptAddress says whose an address is beyond the life of a container: it is a replica's own, or the virtual one of a service that has
// gone. It goes by names, so that it outlasts both the service and the network.
//
// A replica's address is binding while the service and the network with these IDs exist. Otherwise it is only the first choice of a
// service that returns, and the last choice of all others.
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

// KeptAddresses returns the addresses below a prefix. A damaged record has no owner.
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

// HasOwnAddresses reports whether the task has fixed or kept addresses, which its predecessor may still hold.
func (t *Task) HasOwnAddresses() bool { return len(t.Options.Addresses)+len(t.Addresses) > 0 }
