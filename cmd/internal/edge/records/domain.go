package records

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// rereadInterval is how often the records are read without a reason, to find what others have changed. Cloudflare allows 1,200
	// requests in five minutes, Gandi 1,000 in one, Hetzner 3,600 in an hour and DigitalOcean 5,000.
	rereadInterval = time.Minute
	// domainsPerInterval is how many domains are read that often. More take turns, and leave most requests for a host's death.
	domainsPerInterval = 10
	// minRetryDelay is the first pause after a provider's failure. The pauses double up to readInterval.
	minRetryDelay = 2 * time.Second
	// failingWritesTimeout ends a series of changes, some of which fail.
	failingWritesTimeout = 30 * time.Second
	// removalDelay is how long a name outlasts its last route. Resolvers remember for long that a name does not exist, and the
	// route may be about to return.
	removalDelay = 10 * time.Minute
)

// domainKeeper keeps one domain's records for one term of leadership.
type domainKeeper struct {
	*monitor
	domain     *object.DNSDomain
	allDomains []*object.DNSDomain

	ledger    ledger
	published api.DNSReport
	reportRev store.Revision
	saved     []store.Op // the last write of the ledger and the report

	routeless map[string]time.Time             // since when each of the ledger's names has had no route
	found     map[string]dnsprovider.Addresses // the records, by name; nil until they have been read
	caches    caches

	isPublished   bool  // unset while a write may have ended halfway, be it an earlier leader's
	failure       error // of the last sync
	failedChanges []dnsprovider.Change
	retry         wait.Backoff
	nextSync      time.Time
	syncedNames   []string
}

// run keeps the records until ctx ends or the store fails. It does nothing in a cluster that has not taken them over.
func (d *domainKeeper) run(ctx context.Context) error {
	exists, err := store.GetJSON(ctx, d.Store, keyReport+d.domain.Name, store.ReadFromLeader, &d.published)
	if err != nil || exists.Rev == 0 {
		return err
	}
	d.reportRev = exists.Rev
	d.ledger = ledger{Names: map[string]nameEntry{}}
	if _, err := store.GetJSON(ctx, d.Store, keyLedger+d.domain.Name, store.ReadFromLeader, &d.ledger); err != nil {
		return err
	}

	d.retry = wait.Backoff{Min: minRetryDelay, Max: d.readInterval()}
	d.caches = caches{provider: d.Provider, domain: d.domain}
	defer d.caches.close()
	for leadership.Confirm(ctx) {
		if hosts := d.hosts.Load(); hosts != nil && !object.IsRehearsal(ctx, d.Store) {
			if err := d.step(ctx, *hosts); err != nil {
				return err
			}
		}
		wait.Sleep(ctx, tick)
	}
	return nil
}

// step changes the records if that is due, and reports on them. Only the store's errors end it.
func (d *domainKeeper) step(ctx context.Context, hosts []host) error {
	names := d.updateNames()
	p := newPlanner(d.domain.DNSDomain, hosts, d.ledger)

	// A change that has failed waits for its retry, but another host's death does not.
	changes := d.plan(p, names)
	isNew := len(changes) > 0 && !slices.EqualFunc(changes, d.failedChanges, isSameChange)
	if isNew || !slices.Equal(names, d.syncedNames) || time.Now().After(d.nextSync) {
		if err := d.sync(ctx, hosts, names); err != nil {
			return err
		}
		p = newPlanner(d.domain.DNSDomain, hosts, d.ledger)
	}

	if d.failure == nil {
		d.forgetExpired(ctx, p)
	}
	return d.save(ctx, p, afterStep)
}

func isSameChange(a, b dnsprovider.Change) bool {
	return a.Name == b.Name && slices.Equal(a.Wanted, b.Wanted)
}

// routeNames returns the names of the routes that no longer domain covers.
func (d *domainKeeper) routeNames() []string {
	return slices.DeleteFunc(slices.Clone(*d.names.Load()), func(name string) bool { return !d.owns(name) })
}

func (d *domainKeeper) owns(name string) bool {
	isLonger := func(other *object.DNSDomain) bool { return other.Covers(name) && len(other.Name) > len(d.domain.Name) }
	return d.domain.Covers(name) && !slices.ContainsFunc(d.allDomains, isLonger)
}

// updateNames returns the names whose records are kept: those of the routes, and those that have lately had one.
func (d *domainKeeper) updateNames() (names []string) {
	for _, name := range d.routeNames() {
		names = append(names, dnsprovider.RecordName(d.domain.Provider, name))
	}

	routeless := map[string]time.Time{}
	for name := range d.ledger.Names {
		if slices.Contains(names, name) {
			continue
		}
		if d.owns(name) {
			routeless[name] = cmp.Or(d.routeless[name], time.Now())
		} else {
			delete(d.ledger.Names, name) // it has passed to another domain
		}
	}
	d.routeless = routeless

	names = slices.AppendSeq(names, maps.Keys(routeless))
	slices.Sort(names)
	return slices.Compact(names)
}

func (d *domainKeeper) isExpired(name string) bool {
	since, isRouteless := d.routeless[name]
	return isRouteless && time.Since(since) >= removalDelay
}

// plan returns the changes that the names need, as far as their records are known.
func (d *domainKeeper) plan(p planner, names []string) (changes []dnsprovider.Change) {
	for _, name := range names {
		found, isRead := d.found[name]
		change, isNeeded := p.plan(name, found, d.ledger.Names[name], d.isExpired(name))
		if isRead && isNeeded && !d.isTooDeep(p, name, found) {
			change.Proxied = len(found.Addrs) == 0 && d.areAllProxied(p)
			changes = append(changes, change)
		}
	}
	return changes
}

// sync reads the records, and makes the changes that they need. It keeps the provider's error in d.failure, and returns the store's.
func (d *domainKeeper) sync(ctx context.Context, hosts []host, names []string) error {
	zone, failure := d.read(ctx, names)
	if failure == nil {
		p := newPlanner(d.domain.DNSDomain, hosts, d.ledger)
		d.ledger.Listed = within(sorted(d.ledger.Listed, d.foundAddresses()), p.hostAddresses())

		p = newPlanner(d.domain.DNSDomain, hosts, d.ledger)
		changes := d.plan(p, names)
		d.updateLedger(p, changes)
		if len(changes) > 0 {
			// This write proves that the host leads a quorum, and that no other leader has begun.
			if err := d.save(ctx, p, beforeWrite); err != nil {
				return err
			}
			failure = d.write(ctx, zone, changes)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	d.syncedNames = names
	d.failedChanges = d.plan(newPlanner(d.domain.DNSDomain, hosts, d.ledger), names)
	d.recordOutcome(failure)
	return nil
}

func (d *domainKeeper) recordOutcome(failure error) {
	if failure != nil && d.failure == nil {
		d.Log.Warn("keep DNS records; will retry", "domain", d.domain.Name, "err", failure)
	}
	d.failure = failure

	if failure != nil {
		d.nextSync = time.Now().Add(d.retry.Next())
		return
	}
	d.retry.Reset()
	d.nextSync = time.Now().Add(d.readInterval() * time.Duration(1+len(d.allDomains)/domainsPerInterval))
}

// readInterval returns rereadInterval, or the longer time that the provider's limit on requests needs.
func (d *domainKeeper) readInterval() time.Duration {
	return max(rereadInterval, dnsprovider.AddressLimitsOf(d.domain.Provider).ReadInterval)
}

// read replaces d.found. It does not contact the provider for no names.
func (d *domainKeeper) read(ctx context.Context, names []string) (dnsprovider.Zone, error) {
	secret, err := readSecret(ctx, d.Store, d.Secrets, d.domain.Secret, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	zone, err := d.Provider.OpenZone(d.domain.DNSDomain, d.domain.Zone, secret)
	if err != nil {
		return nil, err
	}

	found := map[string]dnsprovider.Addresses{}
	if len(names) > 0 {
		// Such a write would look done, and never be repeated.
		if !d.isPublished {
			if err := zone.Publish(ctx); err != nil {
				return nil, err
			}
			d.isPublished = true
		}
		if found, err = zone.Read(ctx, names); err != nil {
			return nil, err
		}
	}
	d.found = found
	return zone, nil
}

func (d *domainKeeper) foundAddresses() (addrs []netip.Addr) {
	for _, found := range d.found {
		addrs = append(addrs, found.Addrs...)
	}
	return sorted(addrs)
}

// updateLedger enters what the records have, and what they are about to get.
func (d *domainKeeper) updateLedger(p planner, changes []dnsprovider.Change) {
	addrs := d.foundAddresses()
	for _, change := range changes {
		addrs = append(addrs, change.Wanted...)
		if change.Found.TTL > d.domain.RecordTTL() {
			until := time.Now().Add(change.Found.TTL).UTC()
			d.published.LongTTLUntil = slices.MaxFunc([]time.Time{until, d.published.LongTTLUntil}, time.Time.Compare)
		}

		entry := d.ledger.Names[change.Name]
		entry.Created = entry.Created || len(change.Found.Addrs) == 0 || change.Found.Inherited
		if p.ownership(change.Found).State == api.DNSShared {
			entry.TakenOut = within(sorted(entry.TakenOut, without(change.Found.Addrs, change.Wanted)), p.hostAddresses())
		}
		d.ledger.Names[change.Name] = entry
	}
	d.ledger.Addresses = sorted(d.ledger.Addresses, within(addrs, p.own))

	// A name that needs no change is the cluster's too, and follows the hosts until removalDelay after its last route.
	for name, found := range d.found {
		if _, isKnown := d.ledger.Names[name]; !isKnown && len(within(found.Addrs, p.own)) > 0 {
			d.ledger.Names[name] = nameEntry{}
		}
	}
}

// write makes the changes, and checks them. A name that the provider refuses does not hold up the others.
func (d *domainKeeper) write(ctx context.Context, zone dnsprovider.Zone, changes []dnsprovider.Change) (failure error) {
	var written []dnsprovider.Change
	var names []string
	began := time.Now()
	for _, change := range changes {
		if !leadership.Confirm(ctx) || (failure != nil && time.Since(began) > failingWritesTimeout) {
			break
		}
		if err := zone.Write(ctx, change); err != nil {
			failure = cmp.Or(failure, err)
			d.isPublished = false
			continue
		}

		d.Log.Info("changed DNS records", "name", change.Name, "from", change.Found.Addrs, "to", change.Wanted)
		d.found[change.Name] = dnsprovider.Addresses{Addrs: change.Wanted, TTL: change.TTL}
		d.caches.noteChange(ctx, change)
		written = append(written, change)
		names = append(names, change.Name)
	}
	if len(written) == 0 || dnsprovider.AddressLimitsOf(d.domain.Provider).ReadsLate {
		return failure
	}

	// A name server accepts an update that it cannot apply, as for a name that has just become an alias.
	found, err := zone.Read(ctx, names)
	if err != nil {
		return cmp.Or(failure, err)
	}
	for _, change := range written {
		now := found[change.Name]
		isApplied := slices.Equal(now.Addrs, change.Wanted) || len(change.Wanted) == 0 // a wildcard may answer in their place
		if !isApplied && failure == nil {
			failure = fmt.Errorf("%s has accepted the new addresses of %s, but does not have them", d.domain.Provider, change.Name)
		}
		if len(change.Wanted) > 0 {
			d.found[change.Name] = now
		}
	}
	return failure
}

// forgetExpired drops the names that have expired and need no removal, and the addresses that no visitor can have any more.
func (d *domainKeeper) forgetExpired(ctx context.Context, p planner) {
	for name := range d.routeless {
		if d.isExpired(name) && len(d.plan(p, []string{name})) == 0 {
			delete(d.ledger.Names, name)
			delete(d.found, name)
		}
	}

	removed := without(d.ledger.Addresses, d.foundAddresses())
	d.ledger.Addresses = without(d.ledger.Addresses, d.caches.expired(ctx, removed, d.syncedNames))
}

// The arguments of save.
const (
	afterStep   = false
	beforeWrite = true
)

// save stores the ledger and the report, unless the domain has been removed or another leader has written them.
func (d *domainKeeper) save(ctx context.Context, p planner, isWriting bool) error {
	d.published = d.buildReport(p, isWriting)
	name := d.domain.Name
	txn, err := store.JSONTxn(
		[]store.Cond{{Key: keyReport + name, Rev: d.reportRev}},
		map[string]any{keyReport + name: d.published, keyLedger + name: d.ledger},
	)
	if err != nil {
		return err
	}

	slices.SortFunc(txn.Then, func(a, b store.Op) int { return cmp.Compare(a.Key, b.Key) })
	isUnchanged := slices.EqualFunc(txn.Then, d.saved, func(a, b store.Op) bool { return bytes.Equal(a.Value, b.Value) })
	if isUnchanged && !isWriting {
		return nil
	}
	if d.reportRev, err = d.Store.Txn(ctx, txn); err != nil {
		return err
	}
	d.saved = txn.Then
	return nil
}
