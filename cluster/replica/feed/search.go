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
	// searchTimeout is how long a manager may take to answer. All workers ask at once, and most of all a leader that is busy.
	searchTimeout = 4 * time.Second

	// The pause before a manager is asked again doubles.
	searchPause    = 20 * time.Millisecond
	searchPauseMax = 500 * time.Millisecond

	// pausePerMember lengthens that pause beyond fewMembers, so that managers have time left to elect a leader.
	pausePerMember = 25 * time.Millisecond
	fewMembers     = 10
)

// answer is a manager's Status.
type answer struct {
	Status
	from node.ID
}

// search returns the first manager to say that it leads, or else the one with the newest state if that is news here.
func (f *Follower) search(ctx context.Context) (source node.ID, ok bool) {
	client, managers := f.cfg.Client(), f.cfg.Managers()
	if client == nil {
		return "", false
	}

	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	answers := f.askAll(ctx, client, managers)
	recheck := time.NewTicker(silence) // by then the leader has answered too, if it is not dead or busy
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
			if source != "" || f.cfg.Client() != client || !slices.Equal(f.cfg.Managers(), managers) {
				return source, source != ""
			}
		case <-ctx.Done():
			return source, source != ""
		}
	}
}

// askAll returns the managers' answers until ctx ends.
func (f *Follower) askAll(ctx context.Context, client rpc.Sender, managers []node.ID) <-chan answer {
	answers, least := make(chan answer), time.Duration(f.cfg.Members()-fewMembers)*pausePerMember
	for _, id := range managers {
		f.running.Go(func() { keepAsking(ctx, client, id, least, answers) })
	}
	return answers
}

// keepAsking asks a manager for its status, one call at a time, until ctx ends. After an answer it pauses for least or longer.
func keepAsking(ctx context.Context, client rpc.Sender, id node.ID, least time.Duration, answers chan<- answer) {
	backoff := wait.Backoff{Min: searchPause, Max: searchPauseMax}
	for {
		pause := backoff.Next()
		if st, err := callStatus.Do(ctx, client, id, struct{}{}); err == nil {
			pause = max(pause, least)
			backoff.Min = 2 * pause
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
