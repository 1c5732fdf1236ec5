package wireguard

import (
	"context"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/runtime/wait"
)

// WireGuard knows a peer only by its key. A peer with a new key therefore gets a new entry in the device, which takes
// over the addresses (allowed IPs) of the old entry. WireGuard does not tell when an entry's queues are empty, so this
// file waits a short time for each direction.
const (
	// inboundQuietTime is how long the old entry must have received nothing before it loses its addresses. It is short, because
	// the peer holds only 128 packets meanwhile.
	inboundQuietTime = 20 * time.Millisecond

	// maxInboundChecks bounds that wait, in case the peer goes on using its old key.
	maxInboundChecks = 5

	// outboundDrainTime is how long the old entry stays after it has lost its addresses.
	outboundDrainTime = 50 * time.Millisecond
)

// configurePeers gives a device the spec's key and peers. have is the device's present state, and known has each peer's present key.
func configurePeers(ctx context.Context, device backend, spec Spec, have *wgtypes.Device, known map[string]record) error {
	// A peer's new key can arrive before the packets that the peer sent with its old key. Once the new entry owns the
	// peer's addresses, WireGuard drops these packets. A late handshake also collides with this host's, and both fail.
	have, err := drainInbound(ctx, device, have, replacedKeys(spec, have, known))
	if err != nil {
		return err
	}

	// plan lists the differences from the spec, and size counts them. Entries are removed in a second step.
	change, removals := splitRemovals(plan(spec, have, known))
	if size(change) > 0 {
		if err := device.Configure(ctx, change); err != nil {
			return err
		}
	}
	if size(removals) == 0 {
		return nil
	}

	if size(change) > 0 {
		// The packets that an old entry has yet to send would be lost with the entry.
		wait.Sleep(ctx, outboundDrainTime)
	}
	return device.Configure(ctx, removals)
}

// replacedKeys returns the keys of the device's entries whose peers have another key in the spec.
func replacedKeys(spec Spec, have *wgtypes.Device, known map[string]record) []Key {
	var keys []Key
	entries := byKey(have)
	for _, peer := range spec.Peers {
		oldKey := known[peer.ID].Key
		if _, exists := entries[oldKey]; exists && oldKey != peer.Key {
			keys = append(keys, oldKey)
		}
	}
	return keys
}

// drainInbound waits until the entries with the given keys have stopped receiving. It returns the device's latest state, in which
// a peer may have a new endpoint.
func drainInbound(ctx context.Context, device backend, state *wgtypes.Device, keys []Key) (*wgtypes.Device, error) {
	if len(keys) == 0 {
		return state, nil
	}

	for range maxInboundChecks {
		before := byKey(state)
		wait.Sleep(ctx, inboundQuietTime)

		var err error
		if state, err = device.Device(ctx); err != nil {
			return nil, err
		}

		after := byKey(state)
		hasReceived := func(key Key) bool { return after[key].ReceiveBytes != before[key].ReceiveBytes }
		if !slices.ContainsFunc(keys, hasReceived) {
			break
		}
	}
	return state, nil
}
