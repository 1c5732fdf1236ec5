package records

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The keys below object.KeyDNSPrefix are in backups, and those below keyStatusPrefix are not.
const (
	keyLedger = object.KeyDNSPrefix + "ledger/" // and a domain's name

	keyStatusPrefix = "dns-status/"
	// keyReport, followed by a domain's name, holds an api.DNSReport. The leader changes a domain's records only while that key
	// exists. So a restored cluster leaves them to the original, until a user has it take them over.
	keyReport     = keyStatusPrefix + "report/"
	keyHosts      = keyStatusPrefix + "hosts"       // a hostMemory for each node ID
	keyWithdrawal = keyStatusPrefix + "withdrawal/" // and a node's ID
)

// Kinds declares this package's keys in the cluster's store.
func Kinds() kinds.Table {
	settings := kinds.Kind{
		Key:      object.KeyDNSPrefix,
		Noun:     "DNS setting",
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.Saved,
		Takeover: kinds.Dropped,
		Leave:    kinds.Discarded,
		Events:   kinds.Silent,
	}

	status := settings
	status.Key = keyStatusPrefix
	status.Noun = "DNS status"
	status.Backup = kinds.Omitted
	return kinds.Table{settings, status}
}

// ledger is what the cluster has to remember of its records in one domain.
type ledger struct {
	// Addresses are the cluster's own addresses that records have, or that visitors may still have cached.
	Addresses []netip.Addr `json:",omitempty"`
	// Listed are the hosts' addresses that records have ever had. Visitors reach them, even if the other hosts cannot.
	Listed []netip.Addr         `json:",omitempty"`
	Names  map[string]nameEntry `json:",omitempty"`
}

// nameEntry is what the cluster has done to one name.
type nameEntry struct {
	// Created is set if the name had no records of its own before. It then loses them with its last route.
	Created bool `json:",omitempty"`
	// TakenOut are the addresses that may return to a name which also points elsewhere.
	TakenOut []netip.Addr `json:",omitempty"`
}

// hostMemory is what the next leader has to know of a host.
type hostMemory struct {
	Outbound []netip.Addr `json:",omitempty"` // from its last hostReport
	Reached  []netip.Addr `json:",omitempty"` // the addresses to which other hosts have ever connected
	Failed   bool         `json:",omitempty"` // see health
}

// withdrawal asks the leader to keep a host out of the records. It ends withdrawalLasts after its last write.
type withdrawal struct {
	Renewed time.Time // by the writer's clock
}

// Domains returns the domains with their status, from this host's copy of the store.
func Domains(ctx context.Context, s store.Store) ([]api.DNSDomainStatus, error) {
	stored, err := object.DNSDomains(ctx, s, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	domains := make([]api.DNSDomainStatus, len(stored))
	for i, domain := range stored {
		status := api.DNSDomainStatus{DNSDomain: domain.DNSDomain, Rehearsal: object.IsRehearsal(ctx, s)}
		report, err := store.GetJSON(ctx, s, keyReport+domain.Name, store.ReadLocal, &status.DNSReport)
		if err != nil {
			return nil, err
		}
		status.Restored = report.Rev == 0 && !status.Rehearsal
		domains[i] = status
	}
	return domains, nil
}

// IsPending reports whether the cluster is about to create a name's records.
func IsPending(ctx context.Context, s store.Store, name string) bool {
	domains, _ := Domains(ctx, s) // without them, there is nothing to wait for
	domain, found := api.DNSDomainFor(domains, name)
	return found && domain.IsPending(name)
}

// routeNames returns the domain names of all routes, sorted.
func routeNames(ctx context.Context, s store.Store) (names []string, _ error) {
	services, err := object.Services(ctx, s, store.ReadLocal)
	for _, route := range table.Routes(services) {
		if _, err := netip.ParseAddr(route.Host); err != nil {
			names = append(names, route.Host)
		}
	}
	return slices.Compact(names), err
}

// Opener decrypts secrets.
type Opener interface {
	Open(sealed []byte) ([]byte, error)
}

// readSecret returns the present content of a domain's secret.
func readSecret(ctx context.Context, s store.Store, opener Opener, name string, fresh bool) ([]byte, error) {
	secrets, err := object.Secrets(ctx, s, fresh)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(secrets, func(secret *object.Secret) bool { return secret.Spec.Name == name })
	if i < 0 {
		// The name is not repeated, because the user may have typed the token in its place.
		return nil, errors.New("no secret has the name after secret=: run `minictl secret create NAME FILE` first")
	}
	return opener.Open(secrets[i].Sealed)
}
