package migrate

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// Host is what the migrations of a host's own files work on. They may read anything on the machine, but write only below Root.
type Host struct {
	// Root is the data root. In a trial it is a scratch directory, with copies of state.db, of the directory "cluster" and of the
	// JSON files beside them.
	Root   string
	State  *state.DB
	Config config.Config
	// Notify is as in Cluster. The plan puts the host's name before the sentence.
	Notify func(change string)
	// ClosingPorts is set in a trial. It gets the published ports that the host's firewall would close.
	ClosingPorts func([]api.FirewalledPort)
	// DataSizes is set in a trial, if the plan may need api.SwitchTrial.DataSizes.
	DataSizes func(map[string]int64)
}

type hostMigration struct {
	name string
	run  func(context.Context, Host) error
}

// hostMigrations lists the migrations of a host's files. The first has the number 1.
func hostMigrations() []hostMigration {
	return []hostMigration{
		{"Docker's socket", storeDockerSockets},
		{"mark the endpoints on overlays", markGlobalEndpoints},
		{"store multi-attach in CNI networks", addMultiAttach},
		{"apply the rules in DOCKER-USER", announceDockerUser},
		{"excuse no second server", announceSecondServers},
		{"forward nothing between other machines", announceTransit},
		{"private ports of databases", markPrivatePorts},
		{"refuse containers at clouds' metadata", announceCloudMetadata},
		{"have published ports obey the firewall", findClosingPorts},
		{"unknown labels", announceUnknownLocalLabels},
		{"sizes of default copies", measureData},
		{"manifests of volumes", addManifests},
		{"subpaths that are created", markCreatedSubpaths},
		{"stacks of relative mounts' volumes", labelVolumesOfPaths},
	}
}

// HostMigrations returns the number of migrations that a host's files in today's form have had.
func HostMigrations() int { return len(hostMigrations()) }

// Files runs the migrations of a host's files that follow the first done.
func Files(ctx context.Context, h Host, done int) error {
	for i, migration := range hostMigrations()[done:] {
		number := done + i + 1
		if err := migration.run(ctx, h); err != nil {
			return fmt.Errorf("migration %d of this host's data (%s): %w", number, migration.name, err)
		}
		if err := failpoint.Step(fmt.Sprintf("migrate-host-%d", number)); err != nil {
			return err
		}
	}
	return nil
}
