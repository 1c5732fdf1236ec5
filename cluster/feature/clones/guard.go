package clones

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/runtime/wait"
)

// A machine's standing is Host if it is the real member, Copy if it is a clone, and Waiting while it finds out. Only a
// Host takes part in the cluster. The others send the members inquiries: a Waiting machine asks whether the original
// still runs, and a Copy keeps reporting itself ("confesses"), so that operators see it in the cluster's status.

const (
	// Grace is how long a new machine waits for the old one, which is often booted at the same time as its clone.
	Grace = time.Minute

	askEvery     = 2 * time.Second
	confessEvery = 10 * time.Second

	// refusalGrace is how long this host ignores being refused as a clone after a change of address or standing. Gossip
	// takes seconds to forget the old address.
	refusalGrace = 15 * time.Second
)

// Config is what a Guard is built from.
type Config struct {
	Local   *local.Host
	Peers   *peers.Peers
	Network transport.Network
	Log     *slog.Logger

	Marks func() machine.Marks  // reads this machine's hardware identifiers
	Has   func(netip.Addr) bool // whether an interface has that address
	// Become changes the state, and opens or closes the port and the store to fit its Standing. It does nothing if this host is no
	// longer that node.
	Become func(ctx context.Context, id node.ID, change func(*statedir.State)) error
}

// Guard decides this machine's standing: whether it is the real member, or a clone started from a copy of the member's
// disk. It also answers other machines' inquiries. It is safe for concurrent use.
type Guard struct {
	cfg    Config
	memory *memory     // the saved hardware identifiers; its method settle saves this machine's
	wake   wait.Wakeup // makes Run check again

	// turn is held from an inquiry to its effect. It is a channel because testing/synctest does not advance time while a goroutine
	// waits for a mutex.
	turn   chan struct{}
	vacant time.Time // since when the inquiries have found no sign of the original; guarded by turn

	mu      sync.Mutex
	changed time.Time // see refusalGrace
}

// New returns a Guard, which decides nothing until Run.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, memory: load(cfg.Local.Dir().Machine(), cfg.Log), wake: wait.NewWakeup(), turn: make(chan struct{}, 1)}
}

// Start settles the standing with which a daemon begins. It must return before the port is opened.
func (g *Guard) Start(ctx context.Context, newAddress bool) error {
	st := g.cfg.Local.State()
	foreign := st.Clustered && g.foreign()
	if !foreign {
		g.memory.settle(g.cfg.Marks())
	}

	switch {
	case st.Standing != machine.Host:
		return g.become(ctx, st, st.Standing) // the standing stays, but the store must be closed to match
	case foreign || newAddress:
		return g.become(ctx, st, machine.Waiting)
	}
	return nil
}

// MayMove reports whether this host may take a new address now. It rechecks the hardware identifiers, because a new
// address is the only change that a machine notices if it was cloned while running.
func (g *Guard) MayMove() bool {
	if g.cfg.Local.State().Standing != machine.Host {
		return false
	}
	if g.foreign() {
		g.wake.Send()
		return false
	}

	g.noteChange()
	return true
}

// foreign reports whether the disk was written on another machine.
func (g *Guard) foreign() bool { return g.memory.own().Differ(g.cfg.Marks()) }

func (g *Guard) noteChange() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.changed = time.Now()
}

func (g *Guard) justChanged() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Since(g.changed) < refusalGrace
}

// Run rechecks this machine's standing whenever there is a sign that it is a clone, until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	var doubter node.ID // the member that has just refused this machine as a clone, if any
	for {
		var again <-chan time.Time
		err := g.inTurn(ctx, func(st statedir.State) error {
			switch st.Standing {
			case machine.Waiting:
				again = time.After(askEvery)
				return g.ask(ctx, st)
			case machine.Copy:
				again = time.After(confessEvery)
				g.inquire(ctx, st, machine.Confess)
				return nil
			}
			return g.doubt(ctx, st, doubter)
		})
		if err != nil && ctx.Err() == nil {
			g.cfg.Log.Warn("cannot settle whether this machine is a copy", "err", err)
		}

		doubter = ""
		select {
		case doubter = <-g.cfg.Peers.Doubted():
		case <-g.wake:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Guard) inTurn(ctx context.Context, do func(statedir.State) error) error {
	select {
	case g.turn <- struct{}{}:
		defer func() { <-g.turn }()
		return do(g.cfg.Local.State())
	case <-ctx.Done():
		return ctx.Err()
	}
}

// doubt takes this machine out of the cluster if it may be a clone. by is the member that has refused it, if any.
func (g *Guard) doubt(ctx context.Context, st statedir.State, by node.ID) error {
	switch {
	case !st.Clustered:
		return nil
	case g.foreign():
		return g.become(ctx, st, machine.Waiting)
	case by == "" || g.justChanged():
		return nil
	case g.cfg.Local.IsManager(by):
		return g.become(ctx, st, machine.Waiting)
	}

	// A worker's refusal alone must not stop a host. But a sole manager hears only from workers, so verify the claim.
	g.noteChange()
	if g.findSuccessor(ctx, st, by) {
		return g.become(ctx, st, machine.Copy)
	}
	return nil
}

// ask sends one inquiry for a Waiting machine, and changes the standing if the replies decide it.
func (g *Guard) ask(ctx context.Context, st statedir.State) error {
	switch found := g.inquire(ctx, st, machine.Ask); {
	case ctx.Err() != nil:
		return nil
	case found.ruling >= machine.Excluded: // the original answers, or this machine is a known clone or was replaced
		return g.become(ctx, st, machine.Copy)
	case !found.foreign: // the hardware is the same, so at most the address has changed
		return g.become(ctx, st, machine.Host)
	case found.ruling == machine.Unsure || found.isolated: // the original may be up, or no member is reachable
		g.vacant = time.Time{}
	case g.vacant.IsZero():
		g.vacant = time.Now()
	case time.Since(g.vacant) >= Grace:
		return g.succeed(ctx, st, found.moves)
	}
	return nil
}

// Claim makes this machine the host whose disk it has, unless that host is up.
func (g *Guard) Claim(ctx context.Context) error {
	return g.inTurn(ctx, func(st statedir.State) error {
		if st.Standing == machine.Host {
			return errdefs.ErrFailedPrecondition.WithMessage("this machine is " + st.Self.Name + " already, and no copy: there is nothing to claim")
		}

		found := g.inquire(ctx, st, machine.Claim)
		if found.ruling == machine.Taken {
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("%s is up on another machine: switch that off first, "+
				"or make this one a host of its own with `minictl cluster leave`", st.Self.Name))
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return g.succeed(ctx, st, found.moves)
	})
}

// Withdraw runs leave, which gives up the member's key, and has the members forget this machine.
func (g *Guard) Withdraw(ctx context.Context, leave func() error) error {
	g.inquire(ctx, g.cfg.Local.State(), machine.Withdraw)
	err := leave()
	if !g.cfg.Local.Clustered() {
		g.memory.settle(g.cfg.Marks())
	}
	return err
}

// succeed makes this machine the member, replacing the old machine. moves is the highest known count of such
// replacements. succeed raises the count and drops the WireGuard key, so that the old machine is the clone if it
// returns.
func (g *Guard) succeed(ctx context.Context, was statedir.State, moves int) error {
	g.noteChange()
	g.cfg.Log.Warn("this machine takes the place of the one whose disk it has", "name", was.Self.Name)

	err := g.cfg.Become(ctx, was.Self.ID, func(st *statedir.State) {
		st.Standing, st.Self.Moves, st.TunnelKey = machine.Host, moves+1, nil
	})
	if g.cfg.Local.State().Standing == machine.Host {
		// Save the identifiers last. Otherwise, after a crash, this machine would pass for the original without
		// waiting.
		g.memory.settle(g.cfg.Marks())
	}
	return err
}

func (g *Guard) become(ctx context.Context, was statedir.State, now machine.Standing) error {
	switch now {
	case machine.Host:
		g.noteChange()
	case machine.Waiting:
		g.cfg.Log.Info("asking the other hosts whether this machine is a copy", "name", was.Self.Name)
	case machine.Copy:
		g.cfg.Log.Error("this machine is a copy of a member: see `minictl cluster status`", "name", was.Self.Name)
	}

	g.vacant = time.Time{}
	defer g.wake.Send()
	return g.cfg.Become(ctx, was.Self.ID, func(st *statedir.State) { st.Standing = now })
}
