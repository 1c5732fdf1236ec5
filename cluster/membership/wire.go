package membership

import (
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

var (
	// callAdmit asks a manager to add the caller to the cluster. Anyone may call, because the request carries a join token.
	callAdmit = rpc.Call[admitRequest, AdmitReply]{Name: "admit", Callers: rpc.Anyone}
	// CallRejoin asks a manager to take back a member from another epoch. An epoch is a generation of the cluster's store,
	// and a new one starts with each recovery from a lost quorum.
	CallRejoin = rpc.Call[readmit.Request, AdmitReply]{Name: "rejoin", Callers: rpc.Members, Idempotent: true}
)

// admitRequest is sent by a joining host after it has authenticated the cluster.
type admitRequest struct {
	Secret       string    `json:"secret"`  // from the join token
	CSR          []byte    `json:"request"` // certificate signing request, PKCS #10
	Node         node.Node `json:"node"`
	Availability string    `json:"availability,omitempty"`
	// Rejoin is set by a host that has been in this cluster before, and keeps its containers.
	Rejoin *readmit.Request `json:"rejoin,omitempty"`
}

// AdmitReply holds everything that a host needs to become a member.
type AdmitReply struct {
	Certificate []byte         `json:"certificate"`    // the host's certificate, DER
	Authority   []byte         `json:"authority"`      // the certificate of the CA that signed it, DER
	Roots       trust.Roots    `json:"roots,omitzero"` // all trusted CAs
	Cluster     string         `json:"cluster"`        // the cluster's ID
	Epoch       string         `json:"epoch"`
	PastEpochs  []string       `json:"past,omitempty"`
	GossipKeys  [][]byte       `json:"keys"`
	Responder   node.ID        `json:"member"`        // the manager that sent this reply
	Nodes       []node.Node    `json:"nodes"`         // all members, including the new one
	Alive       []node.ID      `json:"alive"`         // the live members among Nodes
	NodesRev    store.Revision `json:"rev,omitempty"` // the store's revision when Nodes was read

	// SealingKeys encrypt secrets. Only a manager gets them.
	SealingKeys []keyring.Key `json:"sealing,omitempty"`
	// History describes the transactions that the responder has applied. A manager that rejoins compares its own with it.
	History history.History `json:"history,omitzero"`
	// KeyInUse means that the host was not admitted: a node with the same key is up elsewhere, or a node has the same number
	// in the WireGuard tunnel. The host must generate a new key and retry.
	KeyInUse bool `json:"copy,omitempty"`
}

// Node returns a member's record from the reply.
func (r AdmitReply) Node(id node.ID) (node.Node, bool) {
	for _, record := range r.Nodes {
		if record.ID == id {
			return record, true
		}
	}
	return node.Node{}, false
}

// Credentials combines the host's private key with the certificates in the reply.
func (r AdmitReply) Credentials(key *identity.Node) (*identity.Credentials, error) {
	creds, err := key.Credentials(r.Certificate, r.Authority)
	if err != nil {
		return nil, err
	}
	return creds.Accepting(r.Roots.Roots)
}

// Check returns an error if the reply is incomplete, or has an invalid node record or sealing key.
func (r AdmitReply) Check() error {
	if r.Cluster == "" || r.Epoch == "" || len(r.GossipKeys) == 0 || r.Responder == "" {
		return fmt.Errorf("the member's answer is incomplete: %w", errdefs.ErrInvalidArgument)
	}
	for _, record := range r.Nodes {
		if err := record.Check(); err != nil {
			return err
		}
	}
	return keyring.Check(r.SealingKeys)
}
