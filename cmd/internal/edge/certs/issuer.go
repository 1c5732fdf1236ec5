package certs

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
)

// Members lists the hosts of the cluster.
type Members interface {
	Self() node.Node
	Members() []node.Member
}

// Issuer obtains and renews the certificates of all domain names that the cluster serves, while this host is the leader.
type Issuer struct {
	Log     *slog.Logger
	Store   store.Store
	Sealer  Sealer
	Cluster Members
	Peers   rpc.Sender

	// Transport carries the requests to the ACME server. It has no default, so that no test reaches a public CA.
	Transport *http.Transport
	// Prober checks that a name leads to this cluster, before and between orders.
	Prober Prober
	// DNS publishes the records of DNS challenges.
	DNS dnsprovider.Client
	// AwaitsRecords reports whether the cluster is about to create a name's A and AAAA records. Optional.
	AwaitsRecords func(ctx context.Context, name string) bool
	// ProxyTimeout is how long a name's first order waits until the proxies of all hosts can answer its challenge.
	// Zero means defaultProxyTimeout.
	ProxyTimeout time.Duration
}

// Run manages the certificates until ctx ends. It is a leadership.Loop: ctx ends when this host stops being the leader.
func (i *Issuer) Run(ctx context.Context) error {
	r := &reconciler{
		Issuer:          i,
		results:         make(chan jobResult, maxLocalJobs+(numJobKinds-1)*maxJobs),
		services:        map[string]serviceRoutes{},
		records:         map[string]record{},
		names:           map[string]*nameState{},
		lostSealingKeys: map[string]bool{},
	}
	return r.run(ctx)
}
