package snapshot

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/wait"
)

// This file keeps snapshots from filling the disk of the backup host, which stores them.
//
// No snapshot touches the reserve of package diskspace. Nobody has asked for the snapshots of a default schedule, so these also leave
// a margin above the reserve, and are deleted when other data needs that margin.

const (
	// maxMargin caps the margin, which is otherwise freeShare of the disk.
	maxMargin = 10 << 30
	// writeSlack is for the bytes that a repository has buffered, and for its indexes.
	writeSlack = 1 << 20
	// yieldInterval is how often a host checks that the margin is free.
	yieldInterval = 10 * time.Second
)

// checkRoom returns an error of the class errdefs.ErrResourceExhausted unless a snapshot may take size more bytes.
func (s *snapshotStore) checkRoom(reason api.CopyReason, size int64) error {
	if err := diskspace.Fits(s.disk, size); err != nil {
		return noRoom(err)
	}
	if reason != api.CopyDefault {
		return nil
	}

	available, total, err := diskspace.Available(s.disk)
	margin := min(int64(freeShare*float64(total)), maxMargin)
	if err != nil || available-size >= margin {
		return nil
	}
	return apierror.New(errdefs.ErrResourceExhausted, "it has no room, because default copies leave %s free", units.BytesSize(float64(margin)))
}

// noRoom gives diskspace.ErrFull the class by which the coordinator knows to try another host. Other errors pass unchanged.
func noRoom(err error) error {
	if errors.Is(err, diskspace.ErrFull) {
		return apierror.New(errdefs.ErrResourceExhausted, "%v\nOr keep fewer copies, or choose another host", err)
	}
	return err
}

// receive passes a stream from another host to a function that stores it, and fails rather than fill the disk.
func (s *snapshotStore) receive(
	ctx context.Context, reason api.CopyReason, open func(context.Context) (io.ReadCloser, error), store func(io.ReadCloser) error,
) error {
	var reader roomReader
	err := diskspace.Keep(ctx, s.disk, func(ctx context.Context) error {
		stream, err := open(ctx)
		if err != nil {
			return err
		}
		defer stream.Close()

		reader = roomReader{ReadCloser: stream, check: func(size int64) error { return s.checkRoom(reason, size) }}
		return store(&reader)
	})
	if err != nil && reader.refusal != nil {
		return reader.refusal
	}
	return noRoom(err)
}

// roomReader fails before it returns bytes that must not be stored. To cancel the stream would not do, because its buffers may hold
// more than the reserve.
type roomReader struct {
	io.ReadCloser
	check   func(size int64) error
	refusal error
}

// Read implements io.Reader.
func (r *roomReader) Read(b []byte) (int, error) {
	if r.refusal = r.check(int64(len(b)) + writeSlack); r.refusal != nil {
		return 0, r.refusal
	}
	return r.ReadCloser.Read(b)
}

// KeepRoom lets the snapshots of default schedules yield to other data, until ctx ends.
func (h *Host) KeepRoom(ctx context.Context) error {
	for wait.Sleep(ctx, yieldInterval) {
		if err := h.snapshots.yield(ctx, yieldRequest{}); err != nil {
			h.cfg.Log.Error("remove default copies to make room", "err", err)
		}
	}
	return nil
}

// yield deletes the snapshots of default schedules, the oldest first, until the margin is free. A volume's newest snapshot stays,
// unless it has a successor on another host. The snapshots of abandoned volumes go last.
func (s *snapshotStore) yield(ctx context.Context, req yieldRequest) error {
	size := s.roomForRefused(req)
	isShort := func() bool { return s.checkRoom(api.CopyDefault, size) != nil }
	if !isShort() {
		return nil
	}

	repos := s.repositoriesOf(s.list(""))
	for _, known := range []yieldRequest{{Elsewhere: req.Elsewhere}, req} {
		byNeed := s.recordsByNeed(repos, retention.Policy{}, known)
		unneeded := slices.Concat(byNeed[retention.Spare], byNeed[retention.Expired])
		for _, rec := range slices.Backward(xslices.Filter(unneeded, isByDefault)) {
			if ctx.Err() != nil || !isShort() {
				return nil
			}
			s.log.Warn("removing a default copy to make room", "copy", rec.ID, "taken", rec.Time)
			if err := s.remove(ctx, []string{rec.ID}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *snapshotStore) repositoriesOf(snapshots []object.Snapshot) (repos []*repository) {
	for _, snap := range snapshots {
		if repo := s.repositoryAt(s.repositoryOfSnapshot(snap)); !slices.Contains(repos, repo) {
			repos = append(repos, repo)
		}
	}
	return repos
}

func isByDefault(rec *record) bool { return rec.Reason == api.CopyDefault }

func (h *Host) serveYield(ctx context.Context, req yieldRequest) (struct{}, error) {
	return struct{}{}, h.snapshots.yield(ctx, req)
}

// announceSuccessor tells the other managers with snapshots of some volumes that there is a newer one, so that theirs can yield.
func (c *Coordinator) announceSuccessor(ctx context.Context, v *view, taken snapshotResult) {
	formerHosts := xslices.Filter(v.Nodes, func(host object.Node) bool {
		hasSnapshots := slices.ContainsFunc(host.Snapshots, func(snap object.Snapshot) bool { return slices.Contains(taken.names, snap.Volume) })
		return hasSnapshots && !host.Worker && host.ID != taken.backupHost.ID && transfer.IsUp(host)
	})
	if len(formerHosts) == 0 {
		return
	}

	// After an error, the next snapshot makes up for it.
	storage, _ := c.listStorage(ctx, taken.backupHost, "")
	parts := xslices.Filter(storage.Snapshots, func(snap object.Snapshot) bool { return snap.ID == taken.id })
	for _, host := range formerHosts {
		if _, err := callHost(ctx, c, callYield, host, yieldRequest{Elsewhere: parts}); err != nil {
			c.cfg.Log.Debug("cannot let older copies yield", "volume", taken.names[0], "node", host.ID, "err", err)
		}
	}
}
