package buildkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/buildkit/client"
	"github.com/moby/moby/api/types/build"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/worker"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/image"
)

// idleTime is how long the worker outlives its last connection. BuildKit applies the cache's limits within a minute of a
// build, so that is done by then.
const idleTime = 5 * time.Minute

// Config holds the dependencies of a Builtin.
type Config struct {
	Log    *slog.Logger
	Worker worker.Config
	Host   worker.Host // serves the worker's calls back into the daemon, such as image pulls
	// Runtime returns the OCI runtime for Worker. It may be installed while the daemon runs.
	Runtime func() (string, error)
}

// Builtin is the BuildKit that is linked into the daemon. It runs in a child process, the worker, which is started on
// first use and stopped when it is idle.
type Builtin struct {
	cfg     Config
	worker  *onDemand
	isEmpty atomic.Bool // the cache is known to be empty
}

// NewBuiltin returns a Builtin, and removes the cgroups that the worker of a killed daemon has left.
func NewBuiltin(cfg Config) *Builtin {
	CleanUp()
	return &Builtin{cfg: cfg, worker: newOnDemand(idleTime, func(ctx context.Context) (process, error) { return startChild(ctx, cfg) })}
}

// Close ends the worker and its builds.
func (b *Builtin) Close() error {
	b.worker.close()
	return nil
}

// Dial returns a connection to BuildKit's gRPC API. The worker runs as long as one is open.
func (b *Builtin) Dial(ctx context.Context) (net.Conn, error) {
	b.isEmpty.Store(false)
	return b.worker.dial(ctx, b.cfg.Worker.Socket())
}

// client returns BuildKit's client, or the reason why the worker does not start.
func (b *Builtin) client(ctx context.Context) (*client.Client, error) {
	// Start the worker first, because gRPC would garble the error of a failed start.
	started, err := b.Dial(ctx)
	if err != nil {
		return nil, err
	}
	defer started.Close()

	return client.New(ctx, "", client.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return b.Dial(ctx) }))
}

// Session opens the connection over which BuildKit asks a client for files, secrets and credentials. header describes it.
func (b *Builtin) Session(ctx context.Context, header map[string][]string) (io.ReadWriteCloser, error) {
	conn, err := b.worker.dial(ctx, b.cfg.Worker.SessionSocket())
	if err != nil {
		return nil, err
	}
	if err := worker.OpenSession(conn, header); err != nil {
		return nil, errors.Join(fmt.Errorf("open a session with the builder: %w", err), conn.Close())
	}
	return conn, nil
}

// Build serves docker's /build, whose client cannot speak to BuildKit itself.
func (b *Builtin) Build(ctx context.Context, o image.Build, tar io.Reader, p image.Progress) (id string, err error) {
	c, err := b.client(ctx)
	if err != nil {
		return "", err
	}
	defer c.Close()

	opt := solveOptions(o, tar)
	opt.Exports = []client.ExportEntry{{Type: frontend.Exporter, Attrs: map[string]string{"name": strings.Join(o.Tags, ",")}}}

	switch {
	// A build has only one session, and an uploaded context needs a session that the daemon opens. Without an upload,
	// the build can use the client's session.
	case o.ContextInSession, o.Session != "" && o.Remote != "":
		id, err = solveInSession(ctx, c, opt, o)
	// The context is uploaded, but registry credentials can come only from the client's session.
	case o.Session != "" && len(o.Auth) == 0:
		id, err = solveUploadInSession(ctx, c, opt, o)
	default:
		id, err = solve(ctx, c, opt, nil, o, p)
	}
	if err != nil {
		return "", frontend.Error(err)
	}
	return id, nil
}

// neverBuilt reports whether there is no cache, and so no reason to start the worker for it.
func (b *Builtin) neverBuilt() bool {
	_, err := os.Stat(b.cfg.Worker.Root)
	return errors.Is(err, fs.ErrNotExist)
}

// Cache lists the build cache.
func (b *Builtin) Cache(ctx context.Context) ([]build.CacheRecord, error) {
	if b.neverBuilt() {
		return nil, nil
	}

	c, err := b.client(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	records, err := c.DiskUsage(ctx)
	if err != nil {
		return nil, fmt.Errorf("measure the build cache: %w", frontend.Error(err))
	}

	var out []build.CacheRecord
	for _, r := range records {
		out = append(out, build.CacheRecord{
			ID: r.ID, Parents: r.Parents, Type: string(r.RecordType), Description: r.Description, InUse: r.InUse, Shared: r.Shared,
			Size: r.Size, CreatedAt: r.CreatedAt, LastUsedAt: r.LastUsedAt, UsageCount: r.UsageCount,
		})
	}
	return out, nil
}

// Prune deletes build cache records that no running build uses. If o has no filter or limit, Prune also discards a
// damaged cache that keeps the worker from starting.
func (b *Builtin) Prune(ctx context.Context, o image.CachePrune) (report build.CachePruneReport, err error) {
	if b.neverBuilt() {
		return report, nil
	}

	c, err := b.client(ctx)
	// errBroken means that the worker exited during its start. Without its databases it starts with an empty cache.
	if errors.Is(err, errBroken) && !o.Spares() {
		if err = b.worker.unlessRunning(func() error { return os.RemoveAll(b.cfg.Worker.Databases()) }); err == nil {
			c, err = b.client(ctx)
		}
	}
	if err != nil {
		return report, err
	}
	defer c.Close()

	opts := []client.PruneOption{client.WithKeepOpt(o.Unused, o.Reserved, o.MaxUsed, o.MinFree)}
	if o.All {
		opts = append(opts, client.PruneAll)
	}
	if len(o.Filters) > 0 {
		opts = append(opts, client.WithFilter([]string{strings.Join(o.Filters, ",")}))
	}

	var counted sync.WaitGroup
	deleted := make(chan client.UsageInfo)
	counted.Go(func() {
		for r := range deleted {
			report.CachesDeleted = append(report.CachesDeleted, r.ID)
			report.SpaceReclaimed += uint64(max(r.Size, 0))
		}
	})

	err = c.Prune(ctx, deleted, opts...)
	close(deleted)
	counted.Wait()
	if err != nil {
		return report, fmt.Errorf("prune the build cache: %w", frontend.Error(err))
	}
	return report, nil
}

// Shrink deletes the oldest cache records until freeBytes are free on the disk, or all records if freeBytes is 0. It
// reports whether anything was deleted. The worker is not started for a cache that is known to be empty.
func (b *Builtin) Shrink(ctx context.Context, freeBytes uint64) (deleted bool, err error) {
	if b.isEmpty.Load() {
		return false, nil
	}
	if st, err := diskspace.At(b.cfg.Worker.Root)(); err == nil && freeBytes > 0 {
		freeBytes += (st.Bfree - st.Bavail) * uint64(st.Bsize) //nolint:gosec // BuildKit counts the blocks that are kept for root as free
	}
	report, err := b.Prune(ctx, image.CachePrune{All: true, MinFree: int64(freeBytes)})
	if err != nil {
		return false, err
	}

	left, err := b.Cache(ctx)
	// An open connection may belong to a build that is about to add to the cache.
	b.isEmpty.Store(err == nil && len(left) == 0 && !b.worker.isInUse())
	return len(report.CachesDeleted) > 0, err
}
