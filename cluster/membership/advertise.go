package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/reach"
)

// Advertise moves this member to the addresses in opts. The other members follow as they do after a new DHCP lease.
//
// Advertise cannot check that the members reach the new addresses, since this host may be the only manager. Another
// Advertise corrects a mistake.
func (m *Membership) Advertise(ctx context.Context, opts core.InitOptions) error {
	if err := m.env.Ops.Begin("advertise"); err != nil {
		return err
	}
	defer m.env.Ops.Unlock()

	oldRecord := m.env.Local.Self()
	opts.DataPathPort = oldRecord.DataPathPort
	newRecord := opts.ApplyTo(oldRecord)

	// A machine that may have been started from a copy of a member's disk must not move that member.
	if err := m.env.RequireNotClone(); err != nil {
		return err
	}
	if err := reach.Movable(oldRecord, newRecord, m.env.Local.Known()); err != nil {
		return err
	}
	if err := m.env.RequireRaft("advertise"); err != nil {
		return err
	}
	if err := encryption.CheckMove(ctx, m.env.Store, newRecord, m.env.Local.Known()); err != nil {
		return err
	}

	m.moveTo(newRecord)
	if m.env.Peers.Listening() {
		m.cfg.Addresses.RecordInterfaces() // saves which interfaces have the new addresses
		return nil
	}

	// moveTo only logs why the port did not open. Try once more to get the error for the user, and then move back.
	listenErr := m.cfg.Port.Listen()
	m.moveTo(oldRecord)
	return errors.Join(fmt.Errorf("this host stays at %s: %w", oldRecord.Addr, errdefs.ErrFailedPrecondition), listenErr)
}

// moveTo reopens the control port with the addresses and the MTU of record. Addr is advertised for control traffic, and
// DataPath for containers' VXLAN packets. The two Bind fields are the local addresses if NAT translates them.
func (m *Membership) moveTo(record node.Node) {
	m.cfg.Addresses.Move(func(state *statedir.State) {
		state.Self.Addr = record.Addr
		state.Self.Bind = record.Bind
		state.Self.DataPath = record.DataPath
		state.Self.DataPathBind = record.DataPathBind
		state.Self.MTU = record.MTU
	})
}
