package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/reach"
)

// Advertise moves this member to the addresses in o. The others follow as after a new DHCP lease. Whether they reach it there
// cannot be checked, since it may be the only manager, but another Advertise takes it back.
func (ms *Membership) Advertise(_ context.Context, o InitOptions) error {
	if err := ms.ops.begin("advertise"); err != nil {
		return err
	}
	defer ms.ops.unlock()

	was := ms.local.Self()
	o.DataPathPort = was.DataPathPort
	now := o.node(was)
	if err := cmp.Or(ms.errCopy(), reach.Movable(was, now, ms.local.Known()), ms.cfg.errExternal("advertise")); err != nil {
		return err
	}

	moveTo := func(n Node) {
		ms.addresses.relocate(func(st *statedir.State) {
			s := &st.Self
			s.Addr, s.Bind, s.DataPath, s.DataPathBind, s.MTU = n.Addr, n.Bind, n.DataPath, n.DataPathBind, n.MTU
		})
	}
	if moveTo(now); ms.peers.Listening() {
		ms.addresses.recordInterfaces()
		return nil
	}

	err := ms.server.listen() // for the reason
	moveTo(was)
	return errors.Join(fmt.Errorf("this host stays at %s: %w", was.Addr, errdefs.ErrFailedPrecondition), err)
}
