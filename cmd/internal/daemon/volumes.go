package daemon

import (
	"context"
	"log/slog"
	"path/filepath"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/move"
	"github.com/minictl/minictl/cmd/internal/transfer/rebalance"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

func transferPeers(cl *cluster.Cluster) transfer.Peers {
	return transfer.Peers{Sender: cl.Peers, Cluster: cl.View}
}

func (d *daemon) newMover() *move.Mover {
	return move.New(move.Config{
		Log:        d.log.With("component", "volumes"),
		Cluster:    d.cluster.View,
		Store:      d.cluster.LocalStore.Store(),
		Peers:      transferPeers(d.cluster),
		Nodes:      d.host.Members,
		Containers: d.host.Engine.Inspector,
		Volumes:    d.volumes,
		Explain:    d.host.Quorum.Explain,
		Images:     d.images,
		Fetch: func(ctx context.Context, ref, auth string) error {
			open := func() (string, error) { return object.OpenAuth(auth, d.cluster.Secrets.Open) }
			return agent.Fetch(ctx, images.ForServices{Images: d.images}, ref, open)
		},
		ConvertLeftovers: d.convertLeftovers,
		PinToData:        d.pinToData,
	})
}

// buildSnapshots prepares this host to take, store and restore snapshots of volumes.
func (d *daemon) buildSnapshots() (err error) {
	cfg := snapshotConfig(d.cluster, d.host, d.log)
	cfg.Verdicts = d.verdicts
	cfg.PinToData = d.pinToData
	d.snapshotCoordinator = snapshot.NewCoordinator(cfg)
	d.snapshotHost, err = snapshot.NewHost(snapshot.HostConfig{
		Log:        d.log.With("component", "copies"),
		Node:       func() string { return string(d.cluster.View.Self().ID) },
		Peers:      transferPeers(d.cluster),
		Containers: snapshotContainers{d.host.Engine.Lifecycle, d.host.Engine.Inspector},
		Volumes:    d.volumes,
		Dir:        filepath.Join(d.cfg.DataRoot, "copies"),
	})
	return err
}

// snapshotConfig returns what a coordinator needs to run schedules.
func snapshotConfig(cl *cluster.Cluster, h *host.Host, log *slog.Logger) snapshot.Config {
	return snapshot.Config{
		Log:     log.With("component", "copies"),
		Cluster: cl.View,
		Store:   cl.LocalStore.Store(),
		Peers:   transferPeers(cl),
		Nodes:   h.Members,
		Explain: h.Quorum.Explain,
	}
}

// pinToData is for the parts that are built before the stacks.
func (d *daemon) pinToData(ctx context.Context) error { return d.stacks.PinToData(ctx) }

// convertLeftovers is for the parts that are built before the snapshots' coordinator.
func (d *daemon) convertLeftovers(ctx context.Context, nodeID string, names []string, progress api.Progress) error {
	return d.snapshotCoordinator.ConvertLeftovers(ctx, nodeID, names, progress)
}

// verdicts is a await.Source for the parts that are built before the services.
func (d *daemon) verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	return d.reporter().Verdicts(ctx, request)
}

// transferAPI joins this host's volumes with their moves and exports.
type transferAPI struct {
	*volumes.Commands
	*volumes.ProjectFiles
	*move.Mover
	*snapshot.Host
	*rebalance.Planner
}
