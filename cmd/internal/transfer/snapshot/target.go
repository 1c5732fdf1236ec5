package snapshot

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// patience is how long replicas get to start, and to stop beyond their grace periods.
	patience = time.Minute
	// downtimePoll is the interval of checks that replicas wait for.
	downtimePoll = 20 * time.Millisecond
)

// restore fetches a copy, and has the replicas leave the volumes that it replaces. Its result means that swap may follow.
func (h *Host) restore(ctx context.Context, r restoreOrder) (io.ReadCloser, error) {
	names := namesOf(r.Volumes)
	a, err := h.cfg.Volumes.Revert(r.ID, r.Volumes, r.Size)
	if err != nil {
		return nil, err
	}

	end := func() {
		h.restores.delete(r.order)
		if err := a.Close(); err != nil {
			h.cfg.Log.Error("end a restore", "volume", list(names), "err", err)
		}
	}
	return h.lines(ctx, true, end, func(ctx context.Context, show func(line)) (line, error) {
		for _, name := range names {
			err := a.Receive(ctx, name, func(ctx context.Context) (io.ReadCloser, error) {
				pass, err := streamFetch.Open(ctx, h.cfg.Peers, cluster.NodeID(r.Peer), step{ID: r.ID, Volume: name})
				return &meter{ReadCloser: pass, line: line{Volume: name, Text: "Fetching", Total: r.Size}, show: show}, err
			})
			if err != nil {
				return line{}, fmt.Errorf("volume %s: %w", name, err)
			}
			show(line{Volume: name, Text: "Fetched and verified"})
		}

		if err := h.vacate(ctx, a, names, 2*r.Grace+patience); err != nil { // one period for connections, and one for the process
			return line{}, err
		}
		h.restores.put(r.order, a)
		return line{}, nil
	}), nil
}

// checkUsers refuses containers that nobody would stop, and start again.
func (h *Host) checkUsers(ctx context.Context, names []string) (none struct{}, _ error) {
	all, err := h.users(ctx, names)
	var running []string
	for _, c := range all {
		if runs(c) && !object.IsTaskContainer(nameOf(c), c.Labels) {
			running = append(running, nameOf(c))
		}
	}

	if len(running) > 0 {
		return none, apierror.Conflict("containers outside services use it; first run there: minictl stop %s", strings.Join(running, " "))
	}
	return none, err
}

// vacate returns when nothing has the volumes mounted, or can mount them.
func (h *Host) vacate(ctx context.Context, a *volumes.Arrival, names []string, limit time.Duration) error {
	if _, err := h.checkUsers(ctx, names); err != nil { // hours may have passed
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		mounted := a.Vacate()
		if mounted == "" {
			return nil
		}

		h.offers.each(func(o *offer) { // a copy that is under way would be of the data that goes
			if slices.Contains(o.names, mounted) {
				o.end()
			}
		})
		if !wait.Sleep(ctx, downtimePoll) {
			return apierror.Conflict("volume %s is still in use after %s: see minictl ps --filter volume=%[1]s there", mounted, limit)
		}
	}
}

// swap puts the fetched volumes in place of the present ones.
func (h *Host) swap(_ context.Context, r step) (struct{}, error) {
	a, err := h.restores.get(r.ID, "")
	if err != nil {
		return struct{}{}, err
	}

	failpoint.Reach("restore-vacated")
	return struct{}{}, a.Commit()
}
