package feed

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// searchTimeout is how long a manager may take to answer. It allows for a busy leader that all workers ask at once.
	searchTimeout = 4 * time.Second

	// The bounds of the exponential backoff between two status calls to one manager.
	searchPause    = 20 * time.Millisecond
	searchPauseMax = 500 * time.Millisecond

	// Each member beyond fewMembers adds pausePerMember to the minimum pause, so that the status calls leave the
	// managers time to elect a leader.
	pausePerMember = 25 * time.Millisecond
	fewMembers     = 10
)

// answer is a manager's Status.
type answer struct {
	Status
	from node.ID
}

// search picks the manager that is to stream the store's changes to this worker: the first manager to report that it
// leads. Without a leader, search picks the manager with the newest state, if that state is newer than this worker's
// copy.
func (f *Follower) search(ctx context.Context) (source node.ID, ok bool) {
	client, managers := f.cfg.Client(), f.cfg.Managers()
	if client == nil {
		return "", false
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	answers := f.askAll(ctx, client, managers)
	// After silence, which is two heartbeats, the leader has answered too, if it is not dead or busy.
	recheck := time.NewTicker(silence)
	defer recheck.Stop()

	for newest := f.AppliedIndex(); ; {
		select {
		case a := <-answers:
			if a.Leads {
				return a.from, true
			}
			if a.Index > newest {
				source, newest = a.from, a.Index
			}
		case <-recheck.C:
			// Settle for a manager that does not lead, or let the caller start over with the new client or managers.
			if source != "" || f.cfg.Client() != client || !slices.Equal(f.cfg.Managers(), managers) {
				return source, source != ""
			}
		case <-ctx.Done():
			return source, source != ""
		}
	}
}

// askAll polls the status of each manager until ctx ends, and delivers the answers on the returned channel.
func (f *Follower) askAll(ctx context.Context, client rpc.Sender, managers []node.ID) <-chan answer {
	answers := make(chan answer)
	minPause := time.Duration(f.cfg.Members()-fewMembers) * pausePerMember // negative in a small cluster: no minimum
	for _, id := range managers {
		f.running.Go(func() { keepAsking(ctx, client, id, minPause, answers) })
	}
	return answers
}

// keepAsking polls one manager's status until ctx ends. After an answer it pauses for at least minPause.
func keepAsking(ctx context.Context, client rpc.Sender, id node.ID, minPause time.Duration, answers chan<- answer) {
	backoff := wait.Backoff{Min: searchPause, Max: searchPauseMax}
	for {
		pause := backoff.Next()
		if st, err := callStatus.Do(ctx, client, id, struct{}{}); err == nil {
			pause = max(pause, minPause)
			backoff.Min = 2 * pause // keep doubling from the pause that is really taken
			select {
			case answers <- answer{st, id}:
			case <-ctx.Done():
			}
		}

		if !wait.Sleep(ctx, pause) {
			return
		}
	}
}
