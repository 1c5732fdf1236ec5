package snapshot

import (
	"context"
	"io"
	"maps"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file keeps the snapshots that an off-site backup reads on disk. Each host gets one order, however many volumes it stores. The
// host finds and pins its newest snapshots in one step, so no later snapshot can make one expire between the choice and the pin.

// streamPin orders a host to keep the data of each volume's newest snapshot. The result has their records.
var streamPin = rpc.Stream[struct{}]{Name: callPrefix + "pin", Callers: rpc.Managers}

// pinnedHost is a host's answer to streamPin.
type pinnedHost struct {
	session *session
	records map[string]*record // by the snapshots' IDs
	newest  []object.Snapshot  // as in the host's report
	err     error
}

// pinNewest has all hosts pin their newest snapshots until ctx ends, and returns the answers by the hosts' names. In the view, the
// pinned snapshots replace the reported ones, which may lag.
func (c *Coordinator) pinNewest(ctx context.Context, v *view) map[string]*pinnedHost {
	answers := make([]*pinnedHost, len(v.Nodes))
	var wg sync.WaitGroup
	for i, host := range v.Nodes {
		wg.Go(func() { answers[i] = c.pinNewestOn(ctx, host) })
	}
	wg.Wait()

	byName := map[string]*pinnedHost{}
	for i, pinned := range answers {
		byName[v.Nodes[i].Name()] = pinned
		if pinned.err == nil {
			v.Nodes[i].Snapshots = pinned.newest
		}
	}
	return byName
}

func (c *Coordinator) pinNewestOn(ctx context.Context, host object.Node) *pinnedHost {
	// The session is the host's own, so that its failure costs only its own snapshots.
	s := c.newSession(ctx, discardProgress{})
	timeout := time.AfterFunc(transfer.CallTimeout, func() { s.cancel(apierror.Unavailable("lost contact with %s", host.Name())) })
	answer, err := sendOrder(s, streamPin, host, struct{}{})
	timeout.Stop()
	if err == nil && !canDescribe(answer.Pinned) {
		err = errInvalidAnswer(host)
	}
	if err != nil {
		s.close()
		return &pinnedHost{err: err}
	}

	pinned := &pinnedHost{session: s, records: map[string]*record{}, newest: newestOfRecords(answer.Pinned)}
	if !isPrintable(object.Storage{Snapshots: pinned.newest}) {
		s.close()
		return &pinnedHost{err: errInvalidAnswer(host)}
	}
	for _, rec := range answer.Pinned {
		pinned.records[rec.ID] = rec
	}
	return pinned
}

// canDescribe bounds the memory that a worker's records can take. Each volume of a snapshot is described with the names of all others.
func canDescribe(records []*record) bool {
	names := 0
	for _, rec := range records {
		if rec == nil {
			return false
		}
		names += len(rec.Volumes) * len(rec.Volumes)
	}
	return names <= object.MaxExpandedNames
}

// servePin keeps this host's newest snapshots on disk until the coordinator closes the stream.
func (h *Host) servePin(ctx context.Context, _ struct{}) (io.ReadCloser, error) {
	records, unpin := h.snapshots.pinNewest(ctx)
	return h.runOrder(ctx, orderSteps{
		run:      func(context.Context, progressFunc) (message, error) { return message{Pinned: records}, nil },
		keepOpen: true,
		cleanup:  unpin,
	}), nil
}

// pinNewest is like pin, for the newest snapshot of each volume. It returns copies of their records.
func (s *snapshotStore) pinNewest(ctx context.Context) (copies []*record, unpin func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	isNewest := map[string]bool{}
	for _, snap := range newestOfRecords(s.records) {
		isNewest[snap.ID] = true
	}

	var pinned []*record
	for _, rec := range s.records {
		if isNewest[rec.ID] {
			s.pins[rec]++
			pinned = append(pinned, rec)
			copied := *rec
			copied.Damaged = maps.Clone(rec.Damaged)
			copies = append(copies, &copied)
		}
	}
	return copies, func() {
		for _, rec := range pinned {
			s.unpin(context.WithoutCancel(ctx), rec)
		}
	}
}

// newestOfRecords returns the newest snapshot of each volume in some records.
func newestOfRecords(records []*record) []object.Snapshot {
	var all []object.Snapshot
	for _, rec := range records {
		for _, vol := range rec.Volumes {
			all = append(all, rec.describe(vol))
		}
	}
	return newestOfEach(all)
}
