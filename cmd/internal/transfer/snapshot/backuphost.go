package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// This file is the side of the backup host, which stores snapshots. It fetches each volume from the source in passes. A pass has the
// blocks that changed since the pass before, and becomes a new version in the volume's repository. The snapshot refers to the last one.

const (
	// longPassDuration is how long a pass must have taken for another one to be worthwhile before the containers are frozen.
	longPassDuration = 30 * time.Second
	// verifyInterval is how often all blocks of a volume's last snapshot are checked for damage, which later snapshots would inherit.
	verifyInterval = 24 * time.Hour
	// maxConcurrentFetches lets the source, which sends one volume at a time, go on while this host syncs the volumes before.
	maxConcurrentFetches = 4
)

// incomingSnapshot is the state of a snapshot while this host fetches it.
type incomingSnapshot struct {
	storeOrder
	repos         []*repository          // locked; in the order of Volumes
	bases         map[string]baseVersion // by volume name
	stored        []storedVolume         // each with the version that its latest pass has added
	bytesReceived atomic.Int64
	report        progressFunc
}

// baseVersion is the stored version of a volume on which the first pass builds.
type baseVersion struct {
	repo         *repository
	version      int             // 0 if there is none
	damagedFiles map[string]bool // the source has to send these again; nil if the version was not verified
}

// serveStore fetches volumes from their source, and stores them as a snapshot.
func (h *Host) serveStore(ctx context.Context, req storeOrder) (io.ReadCloser, error) {
	// The ID and the volumes' names become file names.
	if err := volume.CheckName(req.ID); err != nil {
		return nil, err
	}
	for i, vol := range req.Volumes {
		// The repositories are locked in this order, so a repeated or unsorted name could deadlock.
		isInOrder := i == 0 || req.Volumes[i-1].Name < vol.Name
		if volume.CheckName(vol.Name) != nil || !isInOrder {
			return nil, apierror.Invalid("%s offers volumes with invalid names", req.SourceName)
		}
	}

	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, report progressFunc) (message, error) {
			return h.receiveSnapshot(ctx, req, report)
		},
		cleanup: func() { h.incoming.Delete(req.ID) },
	}), nil
}

func (h *Host) receiveSnapshot(ctx context.Context, req storeOrder, report progressFunc) (_ message, err error) {
	in := &incomingSnapshot{storeOrder: req, bases: map[string]baseVersion{}, report: report}
	for _, vol := range req.Volumes {
		repo, err := h.snapshots.lockRepository(ctx, vol)
		if err != nil {
			return message{}, err
		}
		// The space of a cancelled snapshot must be freed too.
		defer h.snapshots.sweepAndUnlock(context.WithoutCancel(ctx), repo)
		in.repos = append(in.repos, repo)
	}

	// Prune first too, or a full disk could not be cured by keeping fewer snapshots.
	if err := h.pruneFor(ctx, in); err != nil {
		return message{}, err
	}
	for i, vol := range req.Volumes {
		base, err := h.findBaseVersion(ctx, in.repos[i], req.Verify)
		if err != nil {
			return message{}, err
		}
		in.bases[vol.Name] = base
		in.stored = append(in.stored, storedVolume{Volume: vol, Version: base.version, Nested: req.Nested[vol.Name]})
	}
	h.incoming.Put(req.ID, in)

	// To learn their size, the source has to visit all files. That is needless if even all that its disks hold would fit.
	var size int64
	if h.snapshots.checkRoom(in.Reason, in.MaxSize) != nil {
		if size, err = callSize.Do(ctx, h.cfg.Peers, cluster.NodeID(in.PeerID), stepRequest{ID: in.ID}); err != nil {
			return message{}, err
		}
	}
	growth := h.snapshots.growthOf(in, size)
	defer func() {
		if in.Reason == api.CopyDefault && errdefs.IsResourceExhausted(err) {
			h.snapshots.noteRefusal(refusal{names: volumeNames(in.Volumes), growth: growth, size: size})
		}
	}()
	if err := h.snapshots.checkRoom(in.Reason, growth); err != nil {
		return message{}, err
	}

	if err := runLivePasses(func() error { return h.fetchPass(ctx, in) }); err != nil {
		return message{}, err
	}
	// The source freezes its containers for a moment and saves the last changes, which one more pass fetches.
	var stored []object.Snapshot
	for _, vol := range in.Volumes {
		stored = append(stored, h.snapshots.list(vol.Name)...)
	}
	latest := in.Latest.including(stored, in.Volumes, in.SourceName)
	captured, err := callCapture.Do(ctx, h.cfg.Peers, cluster.NodeID(in.PeerID), captureRequest{ID: in.ID, Latest: latest})
	if err != nil {
		return message{}, err
	}
	if err := h.fetchPass(ctx, in); err != nil {
		return message{}, err
	}

	if err := h.commitSnapshot(ctx, in, captured); err != nil {
		return message{}, err
	}
	for _, repo := range in.repos {
		// That takes long, so it is left to the next snapshot while a restore has stopped the replicas.
		if !in.Replaced && repo.isSuspect.Swap(false) {
			h.snapshots.verifyAll(ctx, repo)
		}
	}
	return message{BytesSent: in.bytesReceived.Load(), captureResult: captured}, h.pruneFor(ctx, in)
}

// growthOf returns by how many bytes some volumes have grown since their last snapshot here. Blocks that were rewritten need room too.
func (s *snapshotStore) growthOf(in *incomingSnapshot, size int64) int64 {
	if !slices.ContainsFunc(in.stored, func(vol storedVolume) bool { return vol.Version != 0 }) {
		return size
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	isBase := func(old, base storedVolume) bool {
		return old.Name == base.Name && old.ID == base.ID && old.Version == base.Version
	}
	for _, rec := range s.records {
		if rec.Allocated > 0 && slices.EqualFunc(rec.Volumes, in.stored, isBase) {
			return max(0, size-rec.Allocated)
		}
	}
	return 0
}

// pruneFor deletes the old snapshots of an incoming snapshot's volumes.
func (h *Host) pruneFor(ctx context.Context, in *incomingSnapshot) error {
	if in.Replaced || in.Reason == api.CopyManual {
		// Whoever restores or takes a single snapshot may be dealing with an accident, and need any of the old ones.
		return nil
	}

	return h.snapshots.prune(ctx, in.repos, retention.Policy{Last: in.Keep, Week: in.KeepDefault}, in.Reason)
}

// findBaseVersion returns the version of a repository's newest snapshot, after checking it for damage.
func (h *Host) findBaseVersion(ctx context.Context, repo *repository, forceVerify bool) (base baseVersion, err error) {
	base = baseVersion{repo: repo, version: h.snapshots.newestVersion(repo)}
	if forceVerify || repo.isSuspect.Load() || time.Since(repo.lastVerified) > verifyInterval {
		base.damagedFiles, err = repo.Verify(ctx, base.version)
	} else {
		err = repo.Check(base.version)
	}

	isListDamaged := errdefs.IsDataLoss(err)
	if isListDamaged || len(base.damagedFiles) > 0 {
		repo.isSuspect.Store(true)
		h.cfg.Log.Error("the last copy of a volume is damaged, and older ones may be; the next is whole",
			"path", repo.Repository, "files", len(base.damagedFiles), "err", err)
	}
	if isListDamaged {
		// Without a base, the source sends everything.
		return baseVersion{repo: repo}, nil
	}
	return base, err
}

// runLivePasses runs the passes before the capture, while the volumes are in use.
func runLivePasses(pass func() error) error {
	previous := time.Duration(math.MaxInt64)
	for {
		start := time.Now()
		if err := pass(); err != nil {
			return err
		}

		// After a long pass, another one shortens the freeze, as long as each takes at most half as long as the one before. After a
		// short pass, another one would only send the busiest blocks once more.
		elapsed := time.Since(start)
		if elapsed < longPassDuration || elapsed > previous/2 {
			return nil
		}
		previous = elapsed
	}
}

// fetchPass adds a version of each volume to its repository. It fails rather than fill the disk.
func (h *Host) fetchPass(ctx context.Context, in *incomingSnapshot) error {
	fetches, ctx := errgroup.WithContext(ctx)
	fetches.SetLimit(maxConcurrentFetches)
	for i := range in.stored {
		fetches.Go(func() error { return h.fetchVolume(ctx, in, &in.stored[i]) })
	}
	return fetches.Wait()
}

func (h *Host) fetchVolume(ctx context.Context, in *incomingSnapshot, vol *storedVolume) error {
	if err := ctx.Err(); err != nil { // another volume has failed
		return err
	}

	open := func(ctx context.Context) (io.ReadCloser, error) {
		return streamPass.Open(ctx, h.cfg.Peers, cluster.NodeID(in.PeerID), stepRequest{ID: in.ID, Volume: vol.Name})
	}
	err := h.snapshots.receive(ctx, in.Reason, open, func(pass io.ReadCloser) (err error) {
		reader := &progressReader{ReadCloser: pass, progress: transfer.Progress{Volume: vol.Name, Text: "Copying"}, report: in.report}
		vol.Version, err = in.bases[vol.Name].repo.Add(reader, vol.Version)
		in.bytesReceived.Add(reader.progress.Current)
		return err
	})
	if err != nil {
		return fmt.Errorf("volume %s: %w", vol.Name, err)
	}
	return nil
}

// commitSnapshot measures the fetched volumes, and writes the snapshot's record.
func (h *Host) commitSnapshot(ctx context.Context, in *incomingSnapshot, captured captureResult) error {
	digest := sha256.New()
	for i := range in.stored {
		vol := &in.stored[i]
		base := in.bases[vol.Name]
		summary, err := base.repo.Summary(ctx, vol.Version)
		if err != nil {
			return err
		}
		vol.Size, vol.Added = summary.Size(), summary.AddedAfter(base.version)
		digest.Write(summary.Digest)
		vol.Fingerprint = fmt.Sprintf("%.16x%.16x", summary.Digest, summary.Times)

		vol.NeedsReflinks = captured.NeedsReflinks == vol.Name
		vol.History = captured.Histories[vol.Name]
		if !vol.History.Valid() {
			// The source may be a worker. The data counts for more than its history.
			vol.History = volume.History{}
		}
		if base.damagedFiles != nil {
			// The base was verified, and by now any damaged files have been sent again.
			base.repo.lastVerified = time.Now()
		}
	}

	failpoint.Reach("copy-fetched")
	return h.snapshots.add(&record{
		ID:       in.ID,
		Number:   in.MinNumber,
		Time:     cmp.Or(in.leftoverTime, captured.Time),
		Leftover: !in.leftoverTime.IsZero(),
		Source:   in.SourceName,
		Replaced: in.Replaced,
		Volumes:  in.stored,
		Reason:   in.Reason,
		Pause:    captured.Pause,
		Digest:   hex.EncodeToString(digest.Sum(nil)[:16]),

		Allocated: max(captured.Allocated, 0),
	})
}

// serveIndex tells the source which blocks of a volume this host has already.
func (h *Host) serveIndex(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	in := h.incoming.Get(req.ID)
	if in == nil || in.PeerID != h.callerID(ctx) {
		return nil, errUnknownOrder
	}
	base, ok := in.bases[req.Volume]
	if !ok {
		return nil, errUnknownOrder
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		return base.repo.Index(ctx, w, base.version, base.damagedFiles)
	}), nil
}

// sharedSnapshot is a stored snapshot that the target of a restore may fetch.
type sharedSnapshot struct {
	record    *record
	leftovers leftoverGroup // in place of record
	targetID  string
}

// serveShare lets the target of a restore fetch a snapshot, until the coordinator closes the stream. The result describes the volumes.
func (h *Host) serveShare(ctx context.Context, req shareOrder) (io.ReadCloser, error) {
	if len(req.Leftovers) > 0 {
		return h.shareLeftovers(ctx, req), nil
	}
	rec, unpin, err := h.snapshots.pin(ctx, req.SnapshotID)
	if err != nil {
		return nil, err
	}
	h.shared.Put(req.ID, &sharedSnapshot{record: rec, targetID: req.PeerID})

	return h.runOrder(ctx, orderSteps{
		run: func(context.Context, progressFunc) (message, error) {
			var result message
			for _, vol := range rec.Volumes {
				result.Volumes = append(result.Volumes, vol.Volume)
				result.Size += vol.Size
			}
			return result, nil
		},
		keepOpen: true,
		cleanup: func() {
			h.shared.Delete(req.ID)
			unpin()
		},
	}), nil
}

// serveFetch streams one volume of a shared snapshot to the target, as a single pass.
func (h *Host) serveFetch(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	shared := h.shared.Get(req.ID)
	if shared == nil || shared.targetID != h.callerID(ctx) {
		return nil, errUnknownOrder
	}
	if len(shared.leftovers) > 0 {
		return h.fetchLeftover(ctx, shared.leftovers.find(req.Volume)), nil
	}
	vol := shared.record.findVolume(req.Volume)
	if vol == nil {
		return nil, errUnknownOrder
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		err := h.snapshots.repositoryOf(vol.Volume).Send(ctx, w, vol.Version)
		return h.snapshots.noteReadError(ctx, shared.record, *vol, err)
	}), nil
}

// serveArchive streams one volume of a snapshot as a tar archive.
func (h *Host) serveArchive(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	if len(req.Leftovers) > 0 {
		return h.archiveLeftover(ctx, req.Leftovers.find(req.Volume)), nil
	}
	rec, unpin, err := h.snapshots.pin(ctx, req.ID)
	if err != nil {
		return nil, err
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		defer unpin()
		vol := rec.findVolume(req.Volume)
		if vol == nil {
			return errUnknownOrder
		}

		var damaged map[string]bool
		if req.SkipDamaged {
			damaged = h.snapshots.verify(ctx, rec, *vol)
		}

		repo := h.snapshots.repositoryOf(vol.Volume)
		write := repo.Archive
		if req.Aligned {
			write = repo.AlignedArchive
		}
		return h.snapshots.noteReadError(ctx, rec, *vol, write(ctx, w, vol.Version, damaged))
	}), nil
}
