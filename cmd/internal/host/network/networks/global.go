package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/overlay"
)

// The range of VXLAN identifiers that are chosen automatically.
const (
	firstVNI = 256
	lastVNI  = 1<<24 - 1
)

// Global creates, changes and removes the networks that span hosts, by transactions on the cluster's store.
type Global struct {
	log      *slog.Logger
	catalog  *catalog.Catalog
	leases   *leases.Leases
	quorum   *quorum.Quorum
	cluster  Cluster
	store    store.Store
	recovery Recovery
	overlay  Overlay // nil on a witness

	events    *Events
	drivers   *Drivers
	routes    *Routes
	subnets   *Subnets
	addresses *Addresses
}

// Create stores a new global network with its name, VXLAN identifier (VNI) and subnets in one transaction. It then
// waits briefly for the live hosts to learn of the network.
func (g *Global) Create(ctx context.Context, n *catalog.Network) (err error) {
	var u, attempt undo.Steps // u releases the IPAM pools; attempt undoes one try of the transaction
	defer func() {
		if err != nil {
			attempt.Run(ctx)
			u.Run(ctx)
		}
	}()

	if n.IPAM != "" {
		skip4, skip6, err := g.drivers.skipGateway(ctx, n)
		if err == nil {
			err = g.addresses.requestPools(ctx, n, skip4, skip6, &u)
		}
		if err != nil {
			return fmt.Errorf("create network %s: %w", n.Name, err)
		}
	}

	asked := slices.Clone(n.Subnets)
	ctx, cancel := g.quorum.WithLeader(ctx)
	defer cancel()

	err = g.commit(ctx, "create network "+n.Name, func() (store.Txn, error) {
		attempt.Run(ctx) // another host may have created or removed a network meanwhile: choose again

		n.Subnets = slices.Clone(asked)
		cond, err := g.catalog.Generation(ctx)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("create network "+n.Name, err)
		}

		others, _, err := g.catalog.Global(ctx, true)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("create network "+n.Name, err)
		}

		if err := g.fillGlobal(ctx, n, others); err != nil {
			return store.Txn{}, err
		}
		if err := g.allocateGlobal(ctx, n, &attempt); err != nil {
			return store.Txn{}, err
		}

		ops, err := g.creationOps(n)
		if err != nil {
			return store.Txn{}, err
		}

		return store.Txn{If: []store.Cond{cond}, Then: ops}, failpoint.Step("network-decide")
	})
	if err != nil {
		return err
	}

	failpoint.Reach("network-decided")
	return g.quorum.Synced(ctx)
}

// commit runs the transaction that plan returns, and plans again after a conflict. Errors of the store get an
// explanation for the user, with what as the operation's name. Errors of plan are returned unchanged.
func (g *Global) commit(ctx context.Context, what string, plan func() (store.Txn, error)) error {
	var refusal error
	_, err := store.Update(ctx, g.store, func() (txn store.Txn, _ error) {
		txn, refusal = plan()
		return txn, refusal
	})
	if err != nil && refusal == nil {
		return g.quorum.Explain(what, err)
	}
	return err
}

// creationOps returns the store writes that create a network: its record, and the addresses reserved for each host.
func (g *Global) creationOps(n *catalog.Network) ([]store.Op, error) {
	value, err := json.Marshal(n)
	if err != nil {
		return nil, err
	}
	ops := []store.Op{{Key: catalog.KeyNetwork + n.ID, Value: value}, {Key: catalog.KeyNetworks, Value: []byte(n.ID)}}
	reserves, err := g.leases.SetAside(n)
	return append(ops, reserves...), err
}

// fillGlobal validates a new global network, and chooses a VNI and subnets that no other network has.
func (g *Global) fillGlobal(ctx context.Context, n *catalog.Network, others []*catalog.Network) error {
	local := g.catalog.Local()
	if err := g.checkClusterName(ctx, n, others); err != nil {
		return err
	}

	partition := g.leases.Partition() // another partition may have created networks unknown here
	blocks, ula, err := g.subnets.overlayBlocks(ctx)
	if err != nil {
		return g.quorum.Explain("create network "+n.Name, err)
	}

	switch {
	case n.Edge:
		blocks = edgeBlocks(blocks, g.cluster.ID()+partition)
	case partition != "":
		blocks, ula = ipam.BlocksApart(blocks, partition), ipam.BlocksApart(ula, partition)
	}

	if n.Driver == netdriver.TypeOverlay {
		if n.VNI, err = g.chooseVNI(n, others, partition); err != nil {
			return err
		}
	}

	if n.IPAM == "" {
		// The error is ignored, because reading this host's copy of the store needs no leader.
		kept, _ := object.KeptAddresses(ctx, g.store, object.KeyKeptAddress, store.ReadLocal)
		blocks, avoid := considerKept(n, blocks, kept)
		ula, avoid6 := considerKept(n, ula, kept)
		for _, m := range g.cluster.Members() {
			avoid = append(avoid, m.Subnets...)
		}
		if err := g.subnets.choose(n, append(others, local...), blocks, ula, append(avoid, avoid6...)...); err != nil {
			return err
		}
	}
	// The edge network skips the driver's check: it has no options, and a witness, which has no drivers, may create it.
	if err := g.checkEncrypted(n); err != nil || n.Edge {
		return err
	}

	return g.drivers.Driver(n).Check(n.ForDriver())
}

// checkEncrypted refuses an overlay with the option "encrypted" unless the cluster encrypts the traffic between hosts.
func (g *Global) checkEncrypted(n *catalog.Network) error {
	if n.Driver != netdriver.TypeOverlay || !overlay.Encrypted(n.Options) || g.cluster.Self().Tunnel.Encrypted {
		return nil
	}

	if g.cluster.Self().Tunnel.Preparing() {
		return apierror.Invalid("option encrypted: this cluster is not encrypted yet: %s", node.SwitchUnderWay)
	}

	command := "minictl cluster update --encrypt"
	if !g.cluster.Clustered() {
		command = "minictl cluster init --encrypt"
	}

	return apierror.Invalid("option encrypted: this cluster is not encrypted: to encrypt all its networks, run: %s", command)
}

// chooseVNI returns the requested VXLAN identifier if it is free, or a free one if none was requested.
func (g *Global) chooseVNI(n *catalog.Network, others []*catalog.Network, partition string) (_ uint32, err error) {
	var asked uint32
	if !n.Edge {
		if asked, err = g.overlay.AskedVNI(n.ForDriver()); err != nil {
			return 0, err
		}
	}

	used := map[uint32]bool{}
	for _, o := range others {
		if o.VNI == asked && asked != 0 {
			return 0, apierror.Conflict("create network: network %s has the VXLAN identifier %d; choose another one", o.Name, asked)
		}
		used[o.VNI] = true
	}

	if asked != 0 {
		return asked, nil
	}

	vni := freeVNI(used, partition)
	if vni == 0 {
		return 0, errdefs.ErrResourceExhausted.WithMessage("create network: every VXLAN identifier is in use")
	}
	return vni, nil
}

// freeVNI returns the lowest unused identifier, or 0 if there is none. If the cluster may be split, partition names
// this host's side. The search then starts in the upper half, at a hash of that name, so that two sides are unlikely to
// choose the same identifier.
func freeVNI(used map[uint32]bool, partition string) uint32 {
	const half = (lastVNI - firstVNI + 1) / 2
	if partition != "" {
		h := fnv.New32a()
		h.Write([]byte(partition))
		for i := range uint32(half) {
			if vni := lastVNI - half + 1 + (h.Sum32()%half+i)%half; !used[vni] {
				return vni
			}
		}
	}

	for vni := uint32(firstVNI); vni <= lastVNI; vni++ {
		if !used[vni] {
			return vni
		}
	}
	return 0
}
