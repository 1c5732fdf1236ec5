package feed

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/runtime/atomicfile"
)

// A worker keeps its filtered copy of the cluster's store in a file, so that it can start its tasks after a reboot even
// if no manager answers.

const fileVersion = 1

// saveEvery is the least time between two writes of the file. The applied index that a manager saves lags by as much.
const saveEvery = time.Second

// file is the format of Config.File.
type file struct {
	Version int            `json:"version"`
	Rev     store.Revision `json:"rev"`
	Peers   []raft.Peer    `json:"peers,omitempty"`
	Pairs   []store.Pair   `json:"pairs"`

	At history.Position `json:"at,omitzero"` // identifies the last transaction, for comparison with a manager's
}

func (f *Follower) load() error {
	b, err := os.ReadFile(f.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	var saved file
	if err == nil {
		err = json.Unmarshal(b, &saved)
	}
	if err == nil && saved.Version != fileVersion {
		err = fmt.Errorf("it has version %d, and this minictl knows %d", saved.Version, fileVersion)
	}
	if err == nil {
		err = f.mem.Restore(memstore.State{Rev: saved.Rev, Pairs: saved.Pairs})
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", f.cfg.File, err)
	}

	f.applied.Advance(uint64(saved.Rev))
	f.at.Store(&saved.At)
	f.leader.hear("", Status{Peers: saved.Peers}) // restores the list of raft's members, without naming a leader
	return nil
}

// Save writes the copy to disk now, or as soon as Config.MaySave allows.
func (f *Follower) Save() error {
	f.saving.Lock()
	defer f.saving.Unlock()

	if f.cfg.MaySave != nil && !f.cfg.MaySave() {
		f.unsaved.Send()
		return nil
	}

	at, state := f.Position(), f.mem.Snapshot()
	b, err := json.Marshal(file{Version: fileVersion, Rev: state.Rev, Peers: f.Configuration(), Pairs: state.Pairs, At: at})
	if err == nil {
		err = atomicfile.Write(f.cfg.File, b)
	}
	if err != nil {
		return fmt.Errorf("save this worker's copy of the cluster's state: %w", err)
	}
	return nil
}

// keepSaved saves the copy after it has changed, and retries while the disk is full.
func (f *Follower) keepSaved() {
	failed := false
	for range wait.Every(f.ctx, saveEvery) {
		select {
		case <-f.unsaved:
		default:
			continue
		}

		err := f.Save()
		if err != nil && !failed {
			f.cfg.Log.Warn("this worker's tasks may not come back after a reboot without a manager", "err", err)
		}
		failed = err != nil
		if failed {
			f.unsaved.Send() // the next round tries again, and so does Close
		}
	}
}
