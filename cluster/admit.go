package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/reach"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// admission lets other hosts in: new ones by their token, and members from another epoch.
type admission struct {
	*layers
	ring      *keyring.Ring
	authority *trust.Manager
	ledger    *takeover.Ledger
	desk      *readmit.Desk
}

// admitRequest is sent by a joining host after it has authenticated the cluster.
type admitRequest struct {
	Secret  string `json:"secret"`
	Request []byte `json:"request"` // certificate request, PKCS #10
	Node    Node   `json:"node"`

	Availability string           `json:"availability,omitempty"`
	Rejoin       *readmit.Request `json:"rejoin,omitempty"` // of a host that has been in this cluster, and keeps its containers
}

// admitReply holds everything a host needs to become a member.
type admitReply struct {
	Certificate []byte         `json:"certificate"` // DER
	Authority   []byte         `json:"authority"`   // DER
	Roots       trust.Roots    `json:"roots,omitzero"`
	Cluster     string         `json:"cluster"`
	Epoch       string         `json:"epoch"`
	Past        []string       `json:"past,omitempty"`
	Keys        [][]byte       `json:"keys"`
	Member      NodeID         `json:"member"`        // the responder
	Nodes       []Node         `json:"nodes"`         // all members, including the new one
	Alive       []NodeID       `json:"alive"`         // the live ones among Nodes
	Rev         store.Revision `json:"rev,omitempty"` // at which Nodes was read

	// Sealing holds the keys that seal secrets, for a manager.
	Sealing []keyring.Key `json:"sealing,omitempty"`
	// History is the responder's, for a manager that rejoins.
	History history.History `json:"history,omitzero"`
	// Copy means that a node with the same key is up elsewhere, or one has the same number. The host must generate a new key and retry.
	Copy bool `json:"copy,omitempty"`
}

// node returns a member's record.
func (r admitReply) node(id NodeID) (Node, bool) {
	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == id })
	if i < 0 {
		return Node{}, false
	}
	return r.Nodes[i], true
}

// credentials returns those that the reply holds for a key.
func (r admitReply) credentials(key *identity.Node) (*identity.Credentials, error) {
	cred, err := key.Credentials(r.Certificate, r.Authority)
	if err != nil {
		return nil, err
	}
	return cred.Accepting(r.Roots.Roots)
}

func (r admitReply) check() error {
	if r.Cluster == "" || r.Epoch == "" || len(r.Keys) == 0 || r.Member == "" {
		return fmt.Errorf("the member's answer is incomplete: %w", errdefs.ErrInvalidArgument)
	}
	for _, n := range r.Nodes {
		if err := n.Check(); err != nil {
			return err
		}
	}
	return keyring.Check(r.Sealing)
}

// admit adds a host to the cluster. Any manager can, because the CA is in the store. The caller has no certificate yet
// and is authenticated by the join token alone, which also decides its role.
func (ad *admission) admit(ctx context.Context, r admitRequest) (admitReply, error) {
	if err := errWorker(ad.local, "admit a host"); err != nil {
		return admitReply{}, err
	}

	role, err := ad.authority.CheckToken(ctx, r.Secret)
	if err != nil {
		return admitReply{}, err
	}

	ca, err := ad.authority.Authority(ctx)
	if err != nil {
		return admitReply{}, err
	}

	sign := ca.Sign
	if role == Worker {
		sign = ca.SignWorker
	}

	cert, id, err := sign(r.Request, ad.cfg.Now())
	if err != nil {
		return admitReply{}, err
	}

	n := r.Node
	n.ID, n.Role, n.Joined = NodeID(id), role, time.Now().UTC().Truncate(time.Second)
	if earlier, ok := ad.local.Node(n.ID); ok {
		n.Joined = earlier.Joined // a retry must not change the record of a host that still looks active
	}
	if err := n.Check(); err != nil {
		return admitReply{}, err
	}

	if r.Rejoin != nil {
		if err := ad.desk.CheckToken(ctx, n.ID, role, *r.Rejoin); err != nil {
			return admitReply{}, err
		}
	}
	if err := ad.cfg.Kinds.Admit(ctx, ad.store, n); err != nil {
		return admitReply{}, err
	}
	if err := reach.Admissible(n, ad.local.Self(), ad.local.Known()); err != nil {
		return admitReply{}, err
	}
	if err := ad.checkRole(ctx, n); err != nil {
		return admitReply{}, err
	}

	if n.Tunnel, err = encryption.Admit(ctx, ad.store, ad.local.Known()); err != nil {
		return admitReply{}, err
	}

	if ad.peers.IsCopy(n.ID, n.Addr) || ad.peers.IsLinked(ctx, n.ID) || encryption.NumberTaken(n.ID, ad.local.Known()) {
		return admitReply{Copy: true}, nil
	}
	if err := ad.cfg.Step("admit"); err != nil {
		return admitReply{}, err
	}

	if err := ad.register(ctx, n, r.Availability); err != nil {
		return admitReply{}, err
	}
	if r.Rejoin != nil {
		if err := ad.desk.Admitted(ctx, n, *r.Rejoin); err != nil {
			return admitReply{}, err
		}
	}
	if err := ad.cfg.Step("admit-registered"); err != nil {
		return admitReply{}, err
	}

	ad.log.Info("admitted node", "node", n.ID, "name", n.Name, "addr", n.Addr.String(), "role", role)
	welcome, err := ad.welcome(ctx, n.ID)
	welcome.Certificate, welcome.Authority = cert, ca.Cert.Raw
	return welcome, err
}

// checkRole refuses a worker that is a witness, or that some manager would take for one of its own.
func (ad *admission) checkRole(ctx context.Context, n Node) error {
	switch {
	case !n.IsWorker():
		return nil
	case n.Witness:
		return fmt.Errorf("a witness votes, so it needs a manager's token: `minictl cluster token` prints one: %w", errdefs.ErrInvalidArgument)
	}

	pairs, _, err := ad.store.Range(ctx, keyspace.NodePrefix, true)
	if err != nil {
		return err
	}

	nodes := node.DecodeAll(pairs, ad.log)
	return cmp.Or(checkWorkersKnown(nodes, ad.local.Self()), checkWorker(n, rpc.Source(ctx), nodes))
}

// checkWorker holds a worker's first record to the rules for its later ones.
func checkWorker(n Node, from netip.Addr, nodes map[NodeID]Node) error {
	record, err := json.Marshal(n)
	if err = cmp.Or(err, authz.CheckText(record), authz.CheckAddresses(n, from, nodes)); err != nil {
		return fmt.Errorf("the record of %s: %w: %w", n.Name, err, errdefs.ErrInvalidArgument)
	}
	return nil
}

// register writes a joining host's node record.
func (ad *admission) register(ctx context.Context, n Node, availability string) error {
	err := node.Register(ctx, ad.store, n, func(t *store.Txn) error {
		return errors.Join(ad.ledger.StopAwaiting(ctx, n.ID, t), node.FirstSpec(ctx, ad.store, n.ID, availability, t))
	})

	var taken *node.NameTakenError
	if errors.As(err, &taken) {
		return ad.errNameTaken(n.Name, taken.Holder)
	}
	return err
}

func (ad *admission) errNameTaken(name string, holder NodeID) error {
	at := ""
	if n, ok := ad.local.Known()[holder]; ok {
		at = " at " + n.Addr.Addr().String()
	}
	return fmt.Errorf("a node named %s is in the cluster already (%s%s): start this host's daemon with another name, "+
		"`minictl daemon --node-name NAME`, or, if that node is gone for good, run `minictl node rm` for it on a manager: %w",
		name, holder, at, errdefs.ErrAlreadyExists)
}

// welcome returns an admitReply for a member, without the certificates.
func (ad *admission) welcome(ctx context.Context, to NodeID) (admitReply, error) {
	pairs, rev, err := ad.store.Range(ctx, keyspace.NodePrefix, true)
	if err != nil {
		return admitReply{}, err
	}

	st := ad.local.State()
	r := admitReply{
		Cluster: st.Cluster, Epoch: st.Epoch, Past: st.Past, Keys: st.Keys, Member: st.Self.ID, Alive: []NodeID{st.Self.ID},
		Rev: rev,
	}
	for _, p := range pairs {
		if other, err := node.Decode(p.Value); err == nil {
			r.Nodes = append(r.Nodes, other)
		}
	}

	if n, ok := r.node(to); ok && !n.IsWorker() {
		r.Sealing, r.History = ad.ring.Keys(), ad.replica.History()
	}

	if _, trusted, err := ad.authority.Certificates(ctx); err == nil {
		r.Roots = trusted
	}

	for _, other := range ad.peers.Live() {
		r.Alive = append(r.Alive, other.ID)
	}
	return r, nil
}

// serveRejoin readmits a member from another epoch.
func (ad *admission) serveRejoin(ctx context.Context, r readmit.Request) (admitReply, error) {
	cred, err := ad.desk.Member(ctx, rpc.Peer(ctx), r)
	if err != nil {
		return admitReply{}, err
	}

	welcome, err := ad.welcome(ctx, rpc.Peer(ctx))
	if cred.Certificate != nil {
		welcome.Certificate, welcome.Authority, welcome.Roots = cred.Certificate, cred.Authority, cred.Roots
	}
	return welcome, err
}
