package encryption

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
)

// The switch to encryption has two phases. In Preparing, the hosts bring their WireGuard tunnels up, but still send
// containers' packets in clear. In On, they use only the tunnels. Settings.given treats the phase as On if any manager
// already encrypts. Each key rotation raises the settings' Generation, and hosts then replace their older keys.

// Progress returns one sentence for each reason why the last Update is incomplete. It fails if encryption is off, as it
// is after a canceled switch.
func (k *Reconciler) Progress(ctx context.Context) ([]string, error) {
	set, _, _, err := read(ctx, k.cfg.Store, true)
	if err != nil {
		return nil, err
	}

	nodes := k.nodes()
	switch set = set.given(nodes); set.Phase {
	case Preparing:
		if waits := obstacles(nodes, k.ask(ctx)); len(waits) > 0 {
			return waits, nil
		}

		return []string{"the hosts are about to switch"}, nil
	case On:
		return k.lagging(ctx, nodes, set.Generation), nil
	case Off:
	}

	return nil, errdefs.ErrFailedPrecondition.WithMessage("the cluster is not encrypted, and no switch is under way: " +
		"`minictl cluster update --encrypt` begins one")
}

func (k *Reconciler) isUp(id node.ID) bool {
	return id == k.cfg.Host.State().Self.ID || k.cfg.Host.Alive(id)
}

// advance has the leader switch encryption on, once that will cut nobody off.
func (k *Reconciler) advance(ctx context.Context) error {
	set, unchanged, _, err := read(ctx, k.cfg.Store, false)
	if err != nil || set.Phase == On || !k.cfg.Host.State().Clustered {
		return err
	}

	// Until the store has this host's record, its init or join may still be undone.
	if recorded, err := k.recorded(ctx); !recorded {
		return err
	}

	// If a manager already encrypts, only the store is behind, and nothing needs checking. Otherwise ask the hosts for
	// reports on their tunnels. The members are read again afterwards, so that a host that has joined meanwhile counts
	// too.
	if set.given(k.nodes()).Phase != On {
		if set.Phase == Off {
			return nil
		}

		if reports := k.ask(ctx); len(obstacles(k.nodes(), reports)) > 0 {
			return nil
		}
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	set.Phase = On

	return store.PutJSON(ctx, k.cfg.Store, []store.Cond{unchanged}, map[string]any{keyspace.Encryption: set})
}

// obstacles returns why the switch would cut hosts off.
func obstacles(nodes map[node.ID]node.Node, reports map[node.ID]Report) (out []string) {
	if err := checkMembers(nodes); err != nil {
		return []string{err.Error()}
	}

	var up []node.Node
	for _, n := range hosts(nodes) {
		switch r, answered := reports[n.ID]; {
		case !answered:
			out = append(out, fmt.Sprintf("%[1]s does not answer: start it or, if it is gone for good, run `minictl node rm %[1]s`", n.Name))
		case r.Fault != "":
			out = append(out, fmt.Sprintf("%s cannot set up its tunnel: %.300s", n.Name, sanitize.Line(r.Fault)))
		default:
			up = append(up, n)
		}
	}

	for _, to := range up {
		var from []string
		for _, n := range up {
			if n.ID != to.ID && !slices.Contains(reports[n.ID].Reached, to.ID) {
				from = append(from, n.Name)
			}
		}

		if len(from) > 0 {
			out = append(out, fmt.Sprintf("%s does not answer %s through the tunnel: is UDP port %d open on it?",
				to.Name, strings.Join(from, ", "), to.TunnelAddr().Port()))
		}
	}

	return out
}

// lagging names the hosts that have yet to encrypt or to replace their keys. If stopped daemons delay the new keys, it
// names those daemons instead. A host that is down gets a new key when it returns.
func (k *Reconciler) lagging(ctx context.Context, nodes map[node.ID]node.Node, generation uint64) (out []string) {
	var old []string
	for _, n := range hosts(nodes) {
		switch {
		case !n.Tunnel.Encrypted:
			out = append(out, n.Name+" has not switched yet")
		case n.Tunnel.Generation < generation && k.isUp(n.ID):
			old = append(old, n.Name+" has not replaced its key yet")
		}
	}

	if len(old) == 0 {
		return out
	}

	away := k.away(ctx)
	if len(away) == 0 {
		return append(out, old...)
	}

	// The hosts wait for a stopped daemon for maxTurnWait. After that, the falling count of keys shows their progress.
	return append(out, fmt.Sprintf("the daemon on %s does not answer: start it, for after a minute the other hosts replace their keys, "+
		"which cuts its containers off until it is back (keys left: %d)", strings.Join(away, ", "), len(old)))
}
