package alert

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/wait"
)

const syncTimeout = 3 * time.Second

var callSync = rpc.Call[syncRequest, syncReply]{Name: "alert/sync", Callers: rpc.Managers, Idempotent: true}

type syncRequest struct {
	Changes journal.Journal `json:"changes"`
	Digest  string          `json:"digest"` // of the caller's whole journal
}

type syncReply struct {
	Journal *journal.Journal `json:"journal,omitempty"` // only if it still differs from the caller's
}

// journalFile is the content of Config.File.
type journalFile struct {
	Cluster string `json:"cluster"`
	journal.Journal
}

// snapshot is a journal with its digest.
type snapshot struct {
	journal.Journal
	digest string
}

func newSnapshot(j journal.Journal) snapshot { return snapshot{j, j.Digest()} }

// replica is this host's copy of the journal. While the journal does not change, it neither writes nor sends anything.
type replica struct {
	cfg     Config
	unsaved wait.Wakeup
	write   func(path string, b []byte) error

	mu      sync.Mutex
	cluster string // the ID of the cluster that own describes
	own     snapshot
	synced  map[node.ID]snapshot // own, as it was at the last exchange with each manager
}

func openReplica(cfg Config) *replica {
	var file journalFile
	b, err := os.ReadFile(cfg.File)
	if err == nil {
		err = json.Unmarshal(b, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("this host's history of problems is unreadable, and starts over", "err", err)
		file = journalFile{}
	}
	return &replica{
		cfg: cfg, unsaved: wait.NewWakeup(), write: atomicfile.Write,
		cluster: file.Cluster, own: newSnapshot(file.Journal), synced: map[node.ID]snapshot{},
	}
}

func (r *replica) current() journal.Journal { return r.merge(journal.Journal{}).Journal }

// merge applies changes, and returns the result. The journal starts over in another cluster, and stays empty on a worker.
func (r *replica) merge(changes journal.Journal) snapshot {
	r.mu.Lock()
	defer r.mu.Unlock()

	digestBefore := r.own.digest
	isWorker := r.cfg.Cluster.Self().IsWorker()
	if cluster := r.cfg.Cluster.ID(); cluster != r.cluster || isWorker {
		r.cluster = cluster
		r.own = newSnapshot(journal.Journal{})
		clear(r.synced)
	}
	if !changes.IsEmpty() && !isWorker {
		r.own = newSnapshot(r.own.Merge(changes))
	}

	if r.own.digest != digestBefore {
		r.unsaved.Send()
	}
	return r.own
}

// keepSaved writes the journal after each change, until ctx ends. Messages do not wait for the write, because a failing
// disk may be the problem to report.
func (r *replica) keepSaved(ctx context.Context) {
	for ctx.Err() == nil || len(r.unsaved) > 0 {
		select {
		case <-r.unsaved:
			r.save()
		case <-ctx.Done():
		}
	}
}

func (r *replica) save() {
	r.mu.Lock()
	file := journalFile{r.cluster, r.own.Journal}
	r.mu.Unlock()

	b, err := json.Marshal(file)
	if err == nil {
		err = r.write(r.cfg.File, b)
	}
	if err != nil {
		r.cfg.Log.Warn("save the history of problems", "err", err)
	}
}

// sync exchanges the journal with those managers that may lack a change, and returns the managers that did not answer.
func (r *replica) sync(ctx context.Context, managers []node.Member) (failed []node.ID) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	errs := make([]error, len(managers))
	var wg sync.WaitGroup
	for i, m := range managers {
		if m.ID != r.cfg.Cluster.Self().ID {
			wg.Go(func() { errs[i] = r.syncWith(ctx, m.ID) })
		}
	}
	wg.Wait()

	for i, err := range errs {
		if err != nil {
			r.cfg.Log.Debug("exchange the history of problems", "node", managers[i].Name, "err", err)
			failed = append(failed, managers[i].ID)
		}
	}
	return failed
}

// syncWith sends a peer the changes since the last exchange. If the journals still differ, the peer replies with its
// whole journal, and a second call sends the entries that the peer lacks.
func (r *replica) syncWith(ctx context.Context, peer node.ID) error {
	own := r.merge(journal.Journal{})
	r.mu.Lock()
	last, isKnown := r.synced[peer]
	r.mu.Unlock()
	if last.digest == own.digest {
		return nil
	}

	request := syncRequest{Digest: own.digest}
	if isKnown {
		request.Changes = own.ChangesSince(last.Journal)
	}
	reply, err := callSync.Do(ctx, r.cfg.Peers, peer, request)
	if err == nil && reply.Journal != nil {
		own = r.merge(*reply.Journal)
		_, err = callSync.Do(ctx, r.cfg.Peers, peer, syncRequest{Changes: own.ChangesSince(*reply.Journal), Digest: own.digest})
	}
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.synced[peer] = own
	return nil
}

func (r *replica) serveSync(_ context.Context, request syncRequest) (syncReply, error) {
	own := r.merge(request.Changes)
	if own.digest == request.Digest {
		return syncReply{}, nil
	}
	return syncReply{Journal: &own.Journal}, nil
}
