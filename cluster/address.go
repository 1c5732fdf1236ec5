package cluster

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/reach"
)

// Addresses looks up this host's interface addresses. A node is identified by its key, so its address may change.
type Addresses interface {
	// Interface returns the name of the interface that has address a.
	Interface(a netip.Addr) (name string, ok bool)
	// Address returns an address of iface in the same family as like.
	Address(iface string, like netip.Addr) (a netip.Addr, ok bool)
}

func (cfg *Config) hasAddress(a netip.Addr) (ok bool) {
	if cfg.Addresses != nil {
		_, ok = cfg.Addresses.Interface(a)
	}
	return ok
}

// addressCheck is the interval between checks of this host's addresses. An address must be found replaced twice in a
// row, because it can vanish briefly while an interface is reconfigured.
const addressCheck = time.Second

// addressWatcher follows this host to new addresses.
type addressWatcher struct {
	*layers
	lifecycle *lifecycle
	reach     *reach.Checker
}

// keepAddress moves this host to its interface's new address, for example after a new DHCP lease.
func (w *addressWatcher) keepAddress(ctx context.Context) {
	if w.cfg.Addresses == nil {
		return
	}

	missed := false
	for {
		moved := w.checkInterfaces()
		if len(moved) > 0 && missed {
			missed = !w.move(ctx, moved)
		} else {
			missed = len(moved) > 0
		}
		if !wait.Sleep(ctx, addressCheck) {
			return
		}
	}
}

// keepPublicAddress moves a host behind 1:1 NAT to its new public address.
func (w *addressWatcher) keepPublicAddress(ctx context.Context) {
	w.reach.Follow(ctx, func(was, now netip.Addr) { w.move(ctx, map[netip.Addr]netip.Addr{was: now}) })
}

// recordInterfaces records the interfaces right away, because the address may change before the next periodic check.
func (w *addressWatcher) recordInterfaces() { w.checkInterfaces() }

// checkInterfaces records which interfaces have this host's addresses. It returns the replacement for each address that
// is gone.
func (w *addressWatcher) checkInterfaces() map[netip.Addr]netip.Addr {
	st := w.local.State()
	if !st.Clustered || w.cfg.Addresses == nil {
		return nil
	}

	at, moved := maps.Clone(st.Interfaces), map[netip.Addr]netip.Addr{}
	if at == nil {
		at = map[netip.Addr]string{}
	}

	own := slices.Compact([]netip.Addr{st.Self.LocalAddr().Addr(), st.Self.LocalDataPath()})
	for _, a := range own {
		if name, ok := w.cfg.Addresses.Interface(a); ok {
			at[a] = name
		} else if now, ok := w.cfg.Addresses.Address(at[a], a); ok && at[a] != "" {
			moved[a] = now
		}
	}

	maps.DeleteFunc(at, func(a netip.Addr, _ string) bool { return !slices.Contains(own, a) })
	err := w.local.Update(func(now *statedir.State) {
		if now.Self.ID == st.Self.ID && maps.Equal(st.Interfaces, now.Interfaces) { // else a later check has overtaken this one
			now.Interfaces = at
		}
	})
	if err != nil {
		w.log.Warn("cannot save this host's interfaces", "err", err)
	}
	return moved
}

// move listens on the new addresses and announces them. It returns false if another operation is in progress, or if this
// machine may be a copy.
func (w *addressWatcher) move(ctx context.Context, moved map[netip.Addr]netip.Addr) bool {
	if !w.clones.MayMove() || !w.ops.tryLock() {
		return false
	}
	defer w.ops.unlock()

	if ctx.Err() != nil || !w.local.Clustered() {
		return true
	}

	w.relocate(func(st *statedir.State) { replaceAddresses(st, moved) })
	return true
}

// relocate reopens the port at the addresses that change sets. The caller holds the operation lock.
func (w *addressWatcher) relocate(change func(*statedir.State)) {
	if s := w.peers.Session(); s != nil {
		// Save the others from having to detect a failure at the old address.
		if err := s.Gossip.Leave(leaveNotice); err != nil {
			w.log.Debug("leave gossip", "err", err)
		}
	}

	w.peers.StopSession()
	w.peers.Liveness.GiveUp()

	was := w.local.Self()
	err := w.local.Update(change)
	now := w.local.Self()

	w.log.Warn("this host's address has changed",
		"was", was.Addr.String(), "addr", now.Addr.String(), "bind", now.LocalAddr().String(), "dataPath", now.DataPath.String(), "err", err)
	w.lifecycle.resume()
	w.presence.NotifyMembers()
}

// replaceAddresses replaces this host's addresses in st.
func replaceAddresses(st *statedir.State, moved map[netip.Addr]netip.Addr) {
	current := func(a netip.Addr) netip.Addr { return cmp.Or(moved[a], a) }
	st.Self.Addr = netip.AddrPortFrom(current(st.Self.Addr.Addr()), st.Self.Addr.Port())
	st.Self.Bind = netip.AddrPortFrom(current(st.Self.Bind.Addr()), st.Self.Bind.Port())
	st.Self.DataPath, st.Self.DataPathBind = current(st.Self.DataPath), current(st.Self.DataPathBind)

	at := map[netip.Addr]string{} // the address may change again before the next check
	for a, name := range st.Interfaces {
		at[current(a)] = name
	}
	st.Interfaces = at
}
