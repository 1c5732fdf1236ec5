package records

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	maxDomains = 100
	// changeDomains names the operation in errors.
	changeDomains = "change the domains with DNS records"
)

// Quorum supports the operations that need the cluster to have a leader.
type Quorum interface {
	// WithLeader returns a context that ends once it is clear that there is no leader.
	WithLeader(ctx context.Context) (context.Context, context.CancelFunc)
	// Explain turns the error of an operation into a message for the user.
	Explain(operation string, err error) error
	// Synced waits briefly until the live hosts have applied the last write.
	Synced(ctx context.Context) error
}

// Backend implements the API's operations on the records.
type Backend struct {
	Store   store.Store
	Secrets Opener
	Quorum  Quorum
	Peers   rpc.Sender

	// FindZone is that of dnsprovider.Client.
	FindZone func(ctx context.Context, domain api.DNSDomain, secret []byte) (string, error)
	// Members returns the cluster's hosts, and Member finds one by its name or ID, or by "self".
	Members func() []node.Member
	Member  func(ref string) (node.Member, error)
}

// DNSStatus describes the records from this host's copy of the store. It contacts nobody.
func (b *Backend) DNSStatus(ctx context.Context) (status api.DNSStatus, err error) {
	if status.Domains, err = Domains(ctx, b.Store); err != nil {
		return status, err
	}
	if status.Names, err = routeNames(ctx, b.Store); err != nil {
		return status, err
	}
	settings, err := object.ReadEdge(ctx, b.Store, store.ReadLocal)
	if err != nil {
		return status, err
	}
	status.HasTrustedProxies = len(settings.TrustedProxies) > 0
	status.Addresses, err = b.proxyAddresses(ctx, settings)
	return status, err
}

func (b *Backend) proxyAddresses(ctx context.Context, settings object.Edge) (map[string][]netip.Addr, error) {
	specs, err := node.Specs(ctx, b.Store)
	if err != nil {
		return nil, err
	}
	var memories map[node.ID]hostMemory
	if _, err := store.GetJSON(ctx, b.Store, keyHosts, store.ReadLocal, &memories); err != nil {
		return nil, err
	}

	all := map[string][]netip.Addr{}
	for _, member := range b.Members() {
		labels := specs[member.ID].Labels
		addrs, _ := addressesOf(member.Node, labels, memories[member.ID].Outbound)
		if len(addrs) > 0 && !member.Witness && settings.Serves(member.IsWorker(), labels) {
			all[string(member.ID)] = addrs
		}
	}
	return all, nil
}

// DNSUpdate adds and removes domains. It tries the provider of each new domain first.
func (b *Backend) DNSUpdate(ctx context.Context, update api.DNSUpdate) error {
	if object.IsRehearsal(ctx, b.Store) && (len(update.Add) > 0 || update.TakeOver) {
		return apierror.New(errdefs.ErrFailedPrecondition, "this cluster is a rehearsal, which changes no DNS records")
	}

	var added []*object.DNSDomain
	for _, given := range update.Add {
		domain, err := b.tryDomain(ctx, given)
		if err != nil {
			return err
		}
		added = append(added, domain)
	}

	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()
	_, err := store.Update(ctx, b.Store, func() (store.Txn, error) { return b.planUpdate(ctx, update, added) })
	if errdefs.IsInvalidArgument(err) {
		return err
	}
	if err != nil {
		return b.Quorum.Explain(changeDomains, err)
	}
	return b.Quorum.Synced(ctx)
}

// tryDomain validates a domain, and finds its zone at the provider.
func (b *Backend) tryDomain(ctx context.Context, given api.DNSDomain) (*object.DNSDomain, error) {
	domain, err := given.Normalize()
	if err != nil {
		return nil, apierror.Invalid("invalid --dns-add: %v", err)
	}

	leaderCtx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()
	secret, err := readSecret(leaderCtx, b.Store, b.Secrets, domain.Secret, store.ReadFromLeader)
	if errdefs.IsUnavailable(err) || leaderCtx.Err() != nil {
		return nil, b.Quorum.Explain(changeDomains, cmp.Or(err, leaderCtx.Err()))
	}

	var zone string
	if err == nil {
		zone, err = b.FindZone(ctx, domain, secret)
	}
	if err != nil {
		return nil, apierror.Invalid("set up the DNS records of %s: %s", domain.Name, sanitize.Line(err.Error()))
	}
	return &object.DNSDomain{DNSDomain: domain, Zone: zone}, nil
}

// planUpdate returns the transaction that makes an update. Writing a domain's key has the leader start over, with an empty report.
func (b *Backend) planUpdate(ctx context.Context, update api.DNSUpdate, added []*object.DNSDomain) (store.Txn, error) {
	stored, err := object.DNSDomains(ctx, b.Store, store.ReadFromLeader)
	if err != nil {
		return store.Txn{}, err
	}

	var unchanged []store.Cond
	remaining := map[string]bool{}
	written := map[string]*object.DNSDomain{}
	for _, domain := range stored {
		unchanged = append(unchanged, store.Cond{Key: object.KeyDNSDomain + domain.Name, Rev: domain.Rev})
		remaining[domain.Name] = true
		if update.TakeOver {
			written[domain.Name] = domain
		}
	}
	for _, name := range update.Remove {
		if !remaining[name] {
			return store.Txn{}, apierror.Invalid("minictl keeps no DNS records in %.100q: `minictl cluster status` lists its domains", name)
		}
		delete(remaining, name)
		delete(written, name)
	}
	for _, domain := range added {
		remaining[domain.Name] = true
		written[domain.Name] = domain
	}

	switch {
	case len(remaining) > maxDomains:
		return store.Txn{}, apierror.Invalid("minictl keeps the DNS records of at most %d domains", maxDomains)
	case update.TakeOver && len(remaining) == 0:
		return store.Txn{}, apierror.Invalid("there are no DNS records to take over: add a domain with --dns-add")
	}

	values := map[string]any{}
	for name, domain := range written {
		values[object.KeyDNSDomain+name] = domain
		values[keyReport+name] = api.DNSReport{}
	}
	deletions, err := b.planDeletions(ctx, remaining)
	if err != nil {
		return store.Txn{}, err
	}
	return store.JSONTxn(unchanged, values, deletions...)
}

// planDeletions deletes the keys of the domains that do not remain, and all keys with the last domain.
func (b *Backend) planDeletions(ctx context.Context, remaining map[string]bool) (deletions []store.Op, _ error) {
	pairs, _, err := store.Prefixes{object.KeyDNSPrefix, keyStatusPrefix}.Range(ctx, b.Store, store.ReadFromLeader)
	for _, pair := range pairs {
		isOfRemoved := slices.ContainsFunc([]string{object.KeyDNSDomain, keyLedger, keyReport}, func(prefix string) bool {
			name, isOfDomain := strings.CutPrefix(pair.Key, prefix)
			return isOfDomain && !remaining[name]
		})
		if isOfRemoved || len(remaining) == 0 {
			deletions = append(deletions, store.Op{Key: pair.Key, Delete: true})
		}
	}
	return deletions, err
}
