// Package control is docker's API of services, tasks, secrets and configs: it checks what users ask for, in docker's
// words, and writes it to the cluster's store. What is made of it is decided elsewhere; any host may run this.
package control

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Cluster is what has to be known of the hosts and their networks.
type Cluster interface {
	// ServiceNetworks calls look with all networks that can be named here, those of this host alone included, and once more
	// with the latest if it misses one.
	ServiceNetworks(ctx context.Context, look func(all []Network) error) error
	// NodeInspect finds a host by ID, name or start of its ID.
	NodeInspect(ctx context.Context, ref string) (swarm.Node, error)
	// Deciding gives a context that ends as soon as it is clear that nobody decides.
	Deciding(ctx context.Context) (context.Context, context.CancelFunc)
	// Undecided tells who is missing when nobody could decide on what was wished, and what to do.
	Undecided(what string, err error) error
	// Clustered tells whether this host is a member of a cluster that others may join.
	Clustered() bool
	// Synced waits, for a while, until the live hosts have what was just decided.
	Synced(ctx context.Context) error
}

// Network is one that a user may name.
type Network struct {
	swarm.Network
	Global bool       // of all hosts, and services can be on it
	There  store.Cond // holds as long as the network is there
}

// Addresses finds the addresses by which all tasks of a service are reached.
type Addresses interface {
	// ServiceAddresses are the service's on a network, with the subnets' lengths: the same ones as long as it is there. They are
	// taken by the transaction, which is to be written together with the service.
	ServiceAddresses(ctx context.Context, networkID, serviceID, name string) (addrs []netip.Prefix, take store.Txn, err error)
}

// Sealer encrypts what must not lie open in the store.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Images knows what the hosts of the cluster call their images.
type Images interface {
	// ResolveDigest gives a name with the digest of the image that it means now; an error if no host has one.
	ResolveDigest(ctx context.Context, ref string) (string, error)
}

// Config is what a Control is made of. All is needed.
type Config struct {
	Store     store.Store
	Cluster   Cluster
	Addresses Addresses
	Sealer    Sealer
	Images    Images
	Log       *slog.Logger
}

// Control answers the API's requests. It keeps nothing itself.
type Control struct{ Config }

// New gives a Control.
func New(cfg Config) *Control { return &Control{cfg} }

// attempts is how often a change is tried that others' changes come before.
const attempts = 100

// decide has a change written that depends on all services, secrets and configs: plan is called again when one of them has
// changed meanwhile. It looks at this host's replica first, and asks for the latest state before it refuses anything.
func (c *Control) decide(ctx context.Context, what string, plan func(ctx context.Context, fresh bool) (store.Txn, error)) (store.Revision, error) {
	ctx, cancel := c.Cluster.Deciding(ctx)
	defer cancel()

	for n := range attempts {
		fresh := n > 0
		names, _, err := store.Get(ctx, c.Store, object.KeyNames, fresh)
		if err != nil {
			return 0, c.Cluster.Undecided(what, err)
		}
		txn, err := plan(ctx, fresh)
		if err != nil && !fresh {
			continue
		}
		if err != nil {
			return 0, err
		}
		txn.If = append(txn.If, store.Cond{Key: object.KeyNames, Rev: names.Rev})
		txn.Then = append(txn.Then, store.Op{Key: object.KeyNames, Value: []byte(time.Now().UTC().Format(time.RFC3339Nano))})

		rev, err := c.Store.Txn(ctx, txn)
		if errdefs.IsConflict(err) {
			continue
		}
		if err != nil {
			return 0, c.Cluster.Undecided(what, err)
		}
		return rev, c.Cluster.Synced(ctx)
	}
	return 0, errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("%s: services keep changing; try again", what))
}
