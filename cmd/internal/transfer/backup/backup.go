// Package backup keeps a cluster's volumes, state and images in a restic repository, and restores them.
//
// Any manager accepts a command, and the leader runs the schedule. Both hand the work, as a job, to the first manager that can open the
// repository (dispatch.go), and record its outcome in the store. A job is cancelled when its caller disconnects.
// The snapshots of an unfinished job do not count as a backup, and are removed later.
//
// Package restic runs the program, history knows how snapshots form backups, and site saves and recreates the cluster's state.
package backup

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/image/bundle"
	"github.com/minictl/minictl/runtime/volume"
)

// Cluster knows this cluster and its members.
type Cluster interface {
	transfer.Cluster
	ID() string
	Clustered() bool
}

// Sealer encrypts credentials for the store.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// Images are the cluster's images.
type Images interface {
	NewBundle() bundle.Builder
	DeclaredVolumesOfHeld(ctx context.Context, ref string) (paths []string, isHeld bool)
	RestoreBundle(ctx context.Context, all []bundle.Image, archive *io.SectionReader) error
}

// Config holds the dependencies of [Backups].
type Config struct {
	Log     *slog.Logger
	Dir     string // for caches and temporary files
	Cluster Cluster
	Store   store.Store
	Sealer  Sealer
	Peers   rpc.Sender
	Copies  *snapshot.Coordinator
	Images  Images
	Site    *site.Site
	// Migrate returns a backup's records in today's form. notify gets a sentence for each change that users will notice.
	Migrate func(ctx context.Context, pairs []store.Pair, sealer Sealer, notify func(change string)) ([]store.Pair, error)
	// MigrateVolume does the same to the record of a volume.
	MigrateVolume func(*volume.Volume)
	// Explain turns an error of the store into an error for the user.
	Explain func(action string, err error) error
}

// Backups is one host's part in off-site backups. It implements backuprouter.Backend.
type Backups struct {
	cfg Config
	// writing is held during a backup or a check. A restore holds restoring instead, so that it need not wait for
	// either. The removal of old backups holds both locks.
	writing, restoring slot
	lastPlan           lastPlan
}

// New returns a Backups.
func New(cfg Config) *Backups {
	return &Backups{cfg: cfg, writing: make(slot, 1), restoring: make(slot, 1)}
}

// clusterName returns the name of this cluster in the repository.
func (b *Backups) clusterName() string { return fmt.Sprintf("%.8s", b.cfg.Cluster.ID()) }

// slot is a lock for which the wait can be cancelled.
type slot chan struct{}

func (s slot) tryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

func (s slot) acquire(ctx context.Context, progress api.Progress) error {
	if s.tryAcquire() {
		return nil
	}
	printf(progress, "Waiting for other work on the repository to end")
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slot) isHeld() bool { return len(s) > 0 }

func (s slot) release() { <-s }

func printf(progress api.Progress, format string, args ...any) {
	progress.Stream(fmt.Sprintf(format+"\n", args...))
}
