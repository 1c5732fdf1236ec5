package roster

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/runtime/wait"
)

// leavingTimeout bounds the announcement that a host leaves, which is not worth the wait for an election.
const leavingTimeout = 5 * time.Second

// Announcer keeps this host's node record in the store up to date. Its setters change the local record, and Run writes
// that record to the store in the background.
type Announcer struct {
	env      *core.Env
	outdated wait.Wakeup // tells Run that the stored record may be out of date
}

// NewAnnouncer returns an Announcer. The caller starts Run.
func NewAnnouncer(env *core.Env) *Announcer {
	return &Announcer{env: env, outdated: wait.NewWakeup()}
}

// Announce makes Run write the local record to the store. It does not wait.
func (a *Announcer) Announce() { a.outdated.Send() }

// SetMTU announces the MTU of this host's data path in bytes, including outer headers. The smallest MTU of all hosts
// limits every overlay network. SetMTU does not wait for the store.
func (a *Announcer) SetMTU(mtu int) {
	changed := false
	err := a.env.Local.Update(func(state *statedir.State) {
		isClosed := a.env.Ops.Context().Err() != nil
		if isClosed || !state.Clustered || state.Self.MTU == mtu {
			return
		}
		state.Self.MTU = mtu
		changed = true
	})
	if err != nil {
		a.env.Log.Warn("cannot save this host's MTU", "err", err)
	}

	if changed {
		a.Announce()
		a.env.Endpoints.NotifyMembers()
	}
}

// SetLabels announces the daemon's labels, each KEY=VALUE. It does not wait for the store.
func (a *Announcer) SetLabels(pairs []string) {
	labels := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		labels[key] = value
	}

	changed, err := a.env.Local.SetLabels(labels)
	if err != nil {
		a.env.Log.Warn("cannot save this host's labels", "err", err)
	}

	if changed {
		a.Announce()
		a.env.Endpoints.NotifyMembers()
	}
}

// SetDevices announces the host's CDI devices. It does not wait for the store.
func (a *Announcer) SetDevices(names []string) {
	changed := a.env.Local.SetDevices(names)
	if changed {
		a.Announce()
		a.env.Endpoints.NotifyMembers()
	}
}

// SetRoutes announces the prefixes that this host routes elsewhere, and the subnets of its own networks. It does not wait for the store.
func (a *Announcer) SetRoutes(routes, subnets []netip.Prefix) {
	routes, subnets = node.MergeRoutes(routes), node.MergeRoutes(subnets)
	changed := a.env.Local.SetSelf(func(self *node.Node) { self.Routes, self.Subnets = routes, subnets })
	if changed {
		a.Announce()
	}
}

// SetLeaving announces that this host is about to leave, or that it stays after all. In the first case it waits briefly
// for the store.
func (a *Announcer) SetLeaving(ctx context.Context, leaving bool) {
	changed := a.env.Local.SetSelf(func(self *node.Node) { self.Leaving = leaving })
	if !changed {
		return
	}
	if leaving {
		if err := a.writeRecord(ctx, leavingTimeout); err == nil {
			return
		}
	}
	a.Announce()
}

// Refresh announces the properties of the current daemon and machine.
func (a *Announcer) Refresh() {
	a.env.Local.SetSelf(func(self *node.Node) {
		*self = node.Describe(*self)
		self.Version = a.env.Config.Version
		self.Witness = a.env.Config.Witness
		self.Leaving = false // the leave command that set this flag has ended with its daemon
	})
	// Announce even if nothing has changed here. The stored record may be as old as a backup, or lack a change that the
	// previous daemon had no time to write.
	a.Announce()
}

// Run writes the record after each Announce, and retries failed writes, until ctx ends.
func (a *Announcer) Run(ctx context.Context) {
	// Retry soon. The first attempts often come before the leader is found.
	backoff := wait.Backoff{Min: core.RetryInterval, Max: core.CallTimeout}
	var retry <-chan time.Time
	for {
		select {
		case <-a.outdated:
			backoff.Reset()
		case <-retry:
		case <-ctx.Done():
			return
		}

		retry = nil
		if err := a.writeRecord(ctx, core.OperationTimeout); err != nil {
			a.env.Log.Debug("cannot update this host's node record", "err", err)
			retry = time.After(backoff.Next())
		}
	}
}

func (a *Announcer) writeRecord(ctx context.Context, timeout time.Duration) error {
	if !a.env.Local.Clustered() {
		return nil
	}
	ctx, cancel := a.env.Ops.WithTimeout(ctx, timeout)
	defer cancel()
	return node.Update(ctx, a.env.Store, a.env.Local.Self)
}
