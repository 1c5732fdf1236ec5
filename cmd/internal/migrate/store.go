package migrate

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// Sealer encrypts and decrypts with the cluster's keys.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Cluster is what the migrations of the store work on.
type Cluster struct {
	Store  store.Store
	Sealer Sealer
	// Notify gets a sentence for each change that users will notice. It names the objects, and is a line of the upgrade's plan.
	Notify func(change string)
	// NewCopies is set in a trial. It gets the data that will be copied by default.
	NewCopies func([]api.HostData)

	AllowPlainText bool // the upgrade was ordered with --encrypt=false
}

type storeMigration struct {
	name string
	run  func(context.Context, Cluster) error
}

// storeMigrations lists the migrations of the store. The first has the number 1.
func storeMigrations() []storeMigration {
	return []storeMigration{
		{"nest the cluster's identity", nestClusterRecord},
		{"stacks in configs", convertStackConfigs},
		{"the health rule", addHealthRule},
		{"possible one-shot services", markPossibleOneShots},
		{"deferred starts", markDeferredStarts},
		{"hashed names of secrets", renameHashedSecrets},
		{"logs of failed deploys", protectFailureLogs},
		{"file modes of builds", announceNormalModes},
		{"back up everything", announceFullBackups},
		{"marks of services", deleteServiceMarks},
		{"restricted routes", revealRestrictedRoutes},
		{"reports of volumes' names", convertVolumeReports},
		{"plain registry credentials", sealCredentials},
		{"serials of services", numberServices},
		{"platforms of previous specs", recordPreviousPlatforms},
		{"codes of waiting tasks", addWaitCodes},
		{"counts of earlier exits", countEarlierExits},
		{"make trusted workers managers", recordManagers},
		{"no plain text on public addresses", encryptPublicClusters},
		{"close deployed networks to workers", closeDeployedNetworks},
		{"addresses of services' ports", announcePortAddresses},
		{"access to routes", announceRouteAccess},
		{"label the workers that serve", labelServingWorkers},
		{"unknown labels", announceUnknownLabels},
		{"bind replicas to their directories", bindDirectories},
		{"default copies", announceDefaultCopies},
		{"orders of tasks", codeTaskOrders},
		{"sites in URL queries", decodeStackSites},
		{"files of relative mounts' volumes", listVolumeFiles},
		{"causes of ends and counts of attempts", addCausesAndAttempts},
		{"tag times and given attributes", moveDeployLabelsToSites},
		{"codes of stopped tasks", addStopReasons},
		{"servers without a restart policy", announceReturningServers},
		{"stops of services", moveStopsOutOfSpecs},
		{"counters of restarts", mergeRestartCounters},
		{"grades of routes", decodeBaselines},
		{"the failover delay", moveFailoverDelay},
		{"steps that a service has undone", repeatUndoneSteps},
		{"services of hooks", moveHooksOutOfSpecs},
		{"services in leases", addServicesToLeases},
		{"claims to names", claimNames},
	}
}

// Format returns the record of a store in today's form.
func Format() format.Record {
	return format.Record{Protocol: node.Protocol, Migrations: len(storeMigrations())}
}

// Store runs the migrations that a store has not had, and records each.
func Store(ctx context.Context, c Cluster) error {
	migrations := storeMigrations()
	for {
		record, unchanged, err := format.Read(ctx, c.Store, store.ReadFromLeader)
		switch {
		case err != nil:
			return err
		case record == Format():
			return nil
		case record.Protocol > node.Protocol || record.Migrations > len(migrations):
			return fmt.Errorf("the cluster's state was written by a newer minictl, of protocol %d: install that one: %w",
				record.Protocol, errdefs.ErrFailedPrecondition)
		}

		// The protocol is raised first and by itself. That stops the daemons of an earlier release which write to an external store.
		if record.Protocol == node.Protocol {
			next := migrations[record.Migrations]
			record.Migrations++
			if err := next.run(ctx, c); err != nil {
				return fmt.Errorf("migration %d of the cluster's state (%s): %w", record.Migrations, next.name, err)
			}
			if err := failpoint.Step(fmt.Sprintf("migrate-store-%d", record.Migrations)); err != nil {
				return err
			}
		}

		record.Protocol = node.Protocol
		if err := format.Write(ctx, c.Store, record, unchanged); err != nil {
			return fmt.Errorf("record the store's format: %w", err)
		}
	}
}

// Pairs returns records from outside the store, such as a backup's, in today's form. The result includes keyspace.Format.
func Pairs(ctx context.Context, pairs []store.Pair, sealer Sealer, notify func(change string)) ([]store.Pair, error) {
	return Cluster{Sealer: sealer, Notify: notify}.Pairs(ctx, pairs)
}

// Pairs is the function Pairs with the user's choices for an upgrade. It does not use c.Store.
func (c Cluster) Pairs(ctx context.Context, pairs []store.Pair) ([]store.Pair, error) {
	scratch := memstore.New()
	defer scratch.Close()

	for _, pair := range pairs {
		if _, err := scratch.Txn(ctx, store.Txn{Then: []store.Op{{Key: pair.Key, Value: pair.Value}}}); err != nil {
			return nil, err
		}
	}
	c.Store = scratch
	if err := Store(ctx, c); err != nil {
		return nil, err
	}

	migrated, _, err := scratch.Range(ctx, "", store.ReadLocal)
	return migrated, err
}
