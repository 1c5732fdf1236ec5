package endpointsync

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/runtime/wait"
)

// Remote records are the names and addresses of other hosts' containers. They are saved so that a restarted daemon
// keeps resolving and forwarding to those containers before it has heard from their hosts.

// savePause is the pause after saving remote records, as a multiple of the time the save took. Small tables are saved
// promptly, and large ones do not keep a CPU busy.
const savePause = 20

// Resume loads the remote records that the previous daemon saved, and returns their owners: the members whose hosts were up.
func (r *Replicator) Resume() (owners []node.Node) {
	all, err := loadList[records.Update](r.cfg.Dir.RemoteRecords())
	if err != nil {
		r.log.Warn("other hosts' records lost; they will be fetched again", "err", err)
	}

	members := r.host.Known()
	for _, u := range all {
		if n, member := members[node.ID(u.Owner)]; member {
			if _, err := r.table.mergeUpdate(u); err == nil { // a damaged snapshot is fetched again
				owners = append(owners, n)
			}
		}
	}
	return owners
}

// loadOwn returns the records that the previous daemon has published. After a reboot it deletes them instead: the other
// members fetch them as soon as this host answers, and would send connections to containers that no longer run.
func loadOwn(cfg Config) ([]records.Record, error) {
	if cfg.Rebooted {
		return nil, statedir.RemoveFile(cfg.Dir.OwnRecords())
	}
	return loadList[records.Record](cfg.Dir.OwnRecords())
}

// saveLoop saves the remote records after each change and once more when ctx ends.
func (r *Replicator) saveLoop(ctx context.Context) {
	for {
		select {
		case <-r.table.changed:
		case <-ctx.Done():
			r.saveRemote()
			return
		}

		began := time.Now()
		r.saveRemote()
		wait.Sleep(ctx, savePause*time.Since(began))
	}
}

// saveRemote saves the records of the other hosts that are up. The next daemon takes every saved host to be up.
func (r *Replicator) saveRemote() {
	if !r.host.Clustered() {
		return
	}

	down := func(u records.Update) bool { return !r.host.StateOf(node.ID(u.Owner)).HostUp() }
	if err := saveList(r.cfg.Dir.RemoteRecords(), slices.DeleteFunc(r.table.remote(), down)); err != nil {
		r.log.Warn("cannot save other hosts' records", "err", err)
	}
}

// loadList reads a JSON array. A missing file is an empty list.
func loadList[T any](path string) ([]T, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var list []T
	if err := json.Unmarshal(b, &list); err != nil {
		return nil, fmt.Errorf("decode %s: %w", path, err)
	}
	return list, nil
}

// saveList replaces a file with a JSON array. It does not sync, because it is on the path of every Publish and the data
// is obsolete after a power failure: no local container runs, and the other members have newer records.
func saveList[T any](path string, list []T) error {
	b, err := json.Marshal(list)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", b, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
