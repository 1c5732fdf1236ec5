package lifecycle

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/runtime/wait"
)

// The control port carries the calls, raft and gossip between members. A session is one opening of that port. The data
// path is the address for containers' traffic. A Bind address is the local address to listen on, if that differs from the
// advertised one, as behind NAT.

// addressCheckInterval is the interval between checks of this host's addresses.
const addressCheckInterval = time.Second

// AddressWatcher reopens the control port when this host's address changes, and announces the new address.
type AddressWatcher struct {
	env       *core.Env
	port      *Port
	lifecycle *Lifecycle
	reach     *reach.Checker
}

// NewAddressWatcher returns an AddressWatcher. The caller starts its Watch methods.
func NewAddressWatcher(env *core.Env, port *Port, lifecycle *Lifecycle, checker *reach.Checker) *AddressWatcher {
	return &AddressWatcher{env: env, port: port, lifecycle: lifecycle, reach: checker}
}

// WatchInterfaces moves this host to its interface's new address, for example after a new DHCP lease, until ctx ends.
func (w *AddressWatcher) WatchInterfaces(ctx context.Context) {
	if w.env.Config.Addresses == nil {
		return
	}

	changePending := false
	for {
		replacements := w.ScanInterfaces()
		switch {
		case len(replacements) == 0:
			changePending = false
		case !changePending:
			// Wait for a second check: an address can vanish briefly while an interface is reconfigured.
			changePending = true
		default:
			done := w.tryMove(ctx, replacements)
			changePending = !done
		}

		if !wait.Sleep(ctx, addressCheckInterval) {
			return
		}
	}
}

// WatchPublicAddress moves a host behind 1:1 NAT to its new public address, until ctx ends.
func (w *AddressWatcher) WatchPublicAddress(ctx context.Context) {
	w.reach.Follow(ctx, func(oldAddr, newAddr netip.Addr) {
		w.tryMove(ctx, map[netip.Addr]netip.Addr{oldAddr: newAddr})
	})
}

// RecordInterfaces saves which interfaces have this host's addresses. Call it right after choosing an address, because the
// address may change before the next periodic check.
func (w *AddressWatcher) RecordInterfaces() { w.ScanInterfaces() }

// ScanInterfaces saves which interfaces have this host's addresses. Its result maps each address that is gone to the
// address that the same interface has now.
func (w *AddressWatcher) ScanInterfaces() map[netip.Addr]netip.Addr {
	state := w.env.Local.State()
	addresses := w.env.Config.Addresses
	if !state.Clustered || addresses == nil {
		return nil
	}

	interfaces := map[netip.Addr]string{}
	replacements := map[netip.Addr]netip.Addr{}
	ownAddrs := slices.Compact([]netip.Addr{state.Self.LocalAddr().Addr(), state.Self.LocalDataPath()})
	for _, addr := range ownAddrs {
		if name, found := addresses.Interface(addr); found {
			interfaces[addr] = name
			continue
		}

		// The address is gone. Look for its replacement on the interface that last had it.
		lastInterface := state.Interfaces[addr]
		if lastInterface == "" {
			continue
		}
		interfaces[addr] = lastInterface
		if newAddr, found := addresses.Address(lastInterface, addr); found {
			replacements[addr] = newAddr
		}
	}

	err := w.env.Local.Update(func(current *statedir.State) {
		// Do not overwrite the result of a later scan that has finished first.
		if current.Self.ID == state.Self.ID && maps.Equal(state.Interfaces, current.Interfaces) {
			current.Interfaces = interfaces
		}
	})
	if err != nil {
		w.env.Log.Warn("cannot save this host's interfaces", "err", err)
	}
	return replacements
}

// tryMove listens on the new addresses and announces them. It returns false if the move must be tried again later.
func (w *AddressWatcher) tryMove(ctx context.Context, replacements map[netip.Addr]netip.Addr) (done bool) {
	if !w.env.Clones.MayMove() {
		return false // this machine may be a clone, started from a copy of the member's disk
	}
	if !w.env.Ops.TryLock() {
		return false // another operation is in progress
	}
	defer w.env.Ops.Unlock()

	if ctx.Err() == nil && w.env.Local.Clustered() {
		w.Move(func(state *statedir.State) { replaceAddresses(state, replacements) })
	}
	return true
}

// Move reopens the port at the addresses that setAddresses puts into the state. The caller holds the operation lock.
func (w *AddressWatcher) Move(setAddresses func(*statedir.State)) {
	w.port.LeaveGossip()
	w.env.Peers.StopSession()
	w.env.Peers.Liveness.MarkAbsentDown() // the members count as down until they are heard again

	oldAddr := w.env.Local.Self().Addr
	err := w.env.Local.Update(setAddresses)
	self := w.env.Local.Self()
	w.env.Log.Warn("this host's address has changed", "was", oldAddr.String(),
		"addr", self.Addr.String(), "bind", self.LocalAddr().String(), "dataPath", self.DataPath.String(), "err", err)

	w.lifecycle.Resume()
	w.env.Endpoints.NotifyMembers()
}

// replaceAddresses replaces this host's addresses in state.
func replaceAddresses(state *statedir.State, replacements map[netip.Addr]netip.Addr) {
	replace := func(addr netip.Addr) netip.Addr { return cmp.Or(replacements[addr], addr) }
	self := &state.Self
	self.Addr = netip.AddrPortFrom(replace(self.Addr.Addr()), self.Addr.Port())
	self.Bind = netip.AddrPortFrom(replace(self.Bind.Addr()), self.Bind.Port())
	self.DataPath = replace(self.DataPath)
	self.DataPathBind = replace(self.DataPathBind)

	// Carry the interfaces' names over, because an address may change again before the next scan.
	interfaces := map[netip.Addr]string{}
	for addr, name := range state.Interfaces {
		interfaces[replace(addr)] = name
	}
	state.Interfaces = interfaces
}
