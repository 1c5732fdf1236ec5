package snapshot

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// A handover passes the snapshots that one host stores on to other hosts. This file is the side of the two hosts: the old one
// releases the snapshots, and the new one adopts them, the oldest first. Only the blocks in which a snapshot differs from the one
// before are sent.

// The calls of a handover.
var (
	// streamRelease and streamAdopt are the coordinator's orders.
	streamRelease = rpc.Stream[handoverOrder]{Name: callPrefix + "release", Callers: rpc.Managers}
	streamAdopt   = rpc.Stream[handoverOrder]{Name: callPrefix + "adopt", Callers: rpc.Managers}
	// callRecord and streamChanges are served only to the peer that the order names.
	callRecord    = rpc.Call[handoverRequest, record]{Name: callPrefix + "record", Callers: rpc.Members, MaxResponse: maxResponse}
	streamChanges = rpc.Stream[handoverRequest]{Name: callPrefix + "changes", Callers: rpc.Members, Bulk: true}
)

// handoverOrder tells a host to release snapshots to its peer, or to adopt them from its peer.
type handoverOrder struct {
	order
	Snapshots []expectedSnapshot `json:"copies"` // the oldest first
}

// expectedSnapshot is what the coordinator has judged a snapshot by.
type expectedSnapshot struct {
	ID      string   `json:"id"`
	Volumes []string `json:"volumes"` // sorted
}

type handoverRequest struct {
	ID         string `json:"id"` // of the order
	SnapshotID string `json:"copy"`
	Volume     string `json:"volume,omitempty"`
	BaseID     string `json:"base,omitempty"` // of a snapshot in the order that the caller has already
}

// release has the snapshots that a peer may fetch, pinned.
type release struct {
	peerID  string
	records map[string]*record // by ID
}

// serveRelease lets the peer fetch snapshots, until the coordinator closes the stream.
func (h *Host) serveRelease(ctx context.Context, req handoverOrder) (io.ReadCloser, error) {
	var unpins []func()
	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, _ progressFunc) (message, error) {
			records := map[string]*record{}
			for _, snap := range req.Snapshots {
				rec, unpin, err := h.snapshots.pin(ctx, snap.ID)
				if err != nil {
					return message{}, err
				}
				unpins = append(unpins, unpin)
				records[snap.ID] = rec
			}
			h.releases.Put(req.ID, &release{peerID: req.PeerID, records: records})
			return message{}, nil
		},
		keepOpen: true,
		cleanup: func() {
			h.releases.Delete(req.ID)
			for _, unpin := range unpins {
				unpin()
			}
		},
	}), nil
}

// findReleased returns nil unless an order releases the snapshot to the caller.
func (h *Host) findReleased(ctx context.Context, orderID, snapshotID string) *record {
	released := h.releases.Get(orderID)
	if released == nil || released.peerID != h.callerID(ctx) {
		return nil
	}
	return released.records[snapshotID]
}

func (h *Host) serveRecord(ctx context.Context, req handoverRequest) (record, error) {
	rec := h.findReleased(ctx, req.ID, req.SnapshotID)
	if rec == nil {
		return record{}, errUnknownOrder
	}

	h.snapshots.mu.Lock()
	defer h.snapshots.mu.Unlock()
	sent := *rec
	sent.Damaged = maps.Clone(rec.Damaged)
	return sent, nil
}

// serveChanges streams one volume of a released snapshot.
func (h *Host) serveChanges(ctx context.Context, req handoverRequest) (io.ReadCloser, error) {
	rec := h.findReleased(ctx, req.ID, req.SnapshotID)
	if rec == nil || rec.findVolume(req.Volume) == nil {
		return nil, errUnknownOrder
	}
	vol := rec.findVolume(req.Volume)
	repo := h.snapshots.repositoryOf(vol.Volume)

	baseVersion := 0
	if req.BaseID != "" {
		base := h.findReleased(ctx, req.ID, req.BaseID)
		if base == nil || base.findVolume(vol.Name) == nil || h.snapshots.repositoryOf(base.findVolume(vol.Name).Volume) != repo {
			return nil, errUnknownOrder
		}
		baseVersion = base.findVolume(vol.Name).Version
	}

	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		err := repo.SendChanges(ctx, w, vol.Version, baseVersion)
		return h.snapshots.noteReadError(ctx, rec, *vol, err)
	}), nil
}

// adoption is the state of a handover on the host that gets the snapshots.
type adoption struct {
	*Host
	handoverOrder
	report progressFunc
	// bases has, for each repository, the last snapshot of the order that this host has. It is pinned.
	bases map[mirror.Repository]*record
}

// serveAdopt fetches the order's snapshots that this host lacks.
func (h *Host) serveAdopt(ctx context.Context, req handoverOrder) (io.ReadCloser, error) {
	var unpins []func()
	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, report progressFunc) (message, error) {
			a := adoption{Host: h, handoverOrder: req, report: report, bases: map[mirror.Repository]*record{}}
			for _, expected := range req.Snapshots {
				rec, unpin, err := h.snapshots.pin(ctx, expected.ID)
				if isMissing := err != nil; isMissing {
					rec, unpin, err = a.fetchAndPin(ctx, expected)
				}
				if err != nil {
					return message{}, fmt.Errorf("copy %.12s: %w", expected.ID, err)
				}

				unpins = append(unpins, unpin)
				for _, vol := range rec.Volumes {
					a.bases[h.snapshots.repositoryOf(vol.Volume)] = rec
				}
			}
			return message{}, nil
		},
		cleanup: func() {
			for _, unpin := range unpins {
				unpin()
			}
		},
	}), nil
}

// fetchAndPin stores a snapshot of the peer.
func (a *adoption) fetchAndPin(ctx context.Context, expected expectedSnapshot) (_ *record, unpin func(), err error) {
	rec, err := callRecord.Do(ctx, a.cfg.Peers, cluster.NodeID(a.PeerID), handoverRequest{ID: a.ID, SnapshotID: expected.ID})
	if err != nil {
		return nil, nil, err
	}
	if !expected.matches(&rec) {
		return nil, nil, apierror.Conflict("it is not what its host has said")
	}

	for i := range rec.Volumes {
		repo, err := a.snapshots.lockRepository(ctx, rec.Volumes[i].Volume)
		if err != nil {
			return nil, nil, err
		}
		defer a.snapshots.sweepAndUnlock(context.WithoutCancel(ctx), repo)

		if err := a.fetchVolume(ctx, repo, rec.ID, &rec.Volumes[i]); err != nil {
			return nil, nil, fmt.Errorf("volume %s: %w", rec.Volumes[i].Name, err)
		}
	}
	if err := a.snapshots.insert(&rec); err != nil {
		return nil, nil, err
	}
	return a.snapshots.pin(ctx, rec.ID)
}

// matches also checks what a peer could do harm with: the ID and the volumes' names become file names, and repositories are locked
// in the order of the names. And the coordinator would refuse this host's whole list for one snapshot that is not printable.
func (e expectedSnapshot) matches(rec *record) bool {
	var names []string
	for _, vol := range rec.Volumes {
		isInOrder := len(names) == 0 || names[len(names)-1] < vol.Name
		isValid := vol.History.Valid() && isPrintable(object.Storage{Snapshots: []object.Snapshot{rec.describe(vol)}})
		if volume.CheckName(vol.Name) != nil || !isInOrder || !isValid {
			return false
		}
		names = append(names, vol.Name)
	}
	isWellFormed := rec.hasKnownFormat() && volume.CheckName(rec.ID) == nil && rec.Number < maxSnapshotNumber
	return isWellFormed && rec.ID == e.ID && slices.Equal(names, e.Volumes)
}

// fetchVolume adds one volume of a snapshot to its locked repository, and makes vol refer to that version.
func (a *adoption) fetchVolume(ctx context.Context, repo *repository, snapshotID string, vol *storedVolume) error {
	req := handoverRequest{ID: a.ID, SnapshotID: snapshotID, Volume: vol.Name}
	var base int
	if earlier := a.bases[repo.Repository]; earlier != nil {
		req.BaseID = earlier.ID
		base = earlier.findVolume(vol.Name).Version
	} else {
		// All data is sent, but need not be stored twice.
		own, err := a.findBaseVersion(ctx, repo, false)
		if err != nil {
			return err
		}
		base = own.version
	}

	open := func(ctx context.Context) (io.ReadCloser, error) {
		return streamChanges.Open(ctx, a.cfg.Peers, cluster.NodeID(a.PeerID), req)
	}
	// The user has asked for the handover, so even a default schedule's snapshot may use the margin.
	err := a.snapshots.receive(ctx, api.CopyManual, open, func(changes io.ReadCloser) (err error) {
		progress := transfer.Progress{Volume: vol.Name, Text: "Copying"}
		vol.Version, err = repo.Import(&progressReader{ReadCloser: changes, progress: progress, report: a.report}, base)
		return err
	})
	if err != nil {
		return err
	}
	summary, err := repo.Summary(ctx, vol.Version)
	vol.Size, vol.Added = summary.Size(), summary.AddedAfter(base)
	return err
}

// insert is add for a snapshot that another host has taken. It keeps the snapshot's place among the others.
func (s *snapshotStore) insert(rec *record) error {
	defer s.notify(rec.Volumes)
	s.mu.Lock()
	defer s.mu.Unlock()

	if slices.ContainsFunc(s.records, func(other *record) bool { return other.ID == rec.ID }) {
		// Another handover was faster.
		return nil
	}
	rec.Format = recordFormat // whatever it was on the other host, this one has written the versions
	if err := s.writeRecord(rec); err != nil {
		return err
	}

	position := slices.IndexFunc(s.records, func(other *record) bool { return other.Number < rec.Number })
	if position < 0 {
		position = len(s.records)
	}
	s.records = slices.Insert(s.records, position, rec)
	return nil
}
