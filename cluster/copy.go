package cluster

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/raft"
)

// Copy is the store as a copy of a host's state directory has it.
type Copy struct {
	// Name is the host's name in its cluster.
	Name string
	// IsWorker is set if the host has only its share of the store. Pairs is then empty.
	IsWorker bool
	// Pairs is also empty if the host has stored nothing yet.
	Pairs []store.Pair
	// Sealer has the host's keys for secrets.
	Sealer *keyring.Set
}

// ReadCopy reads a scratch copy of Config.Dir, of this or any earlier release, and may change its files. It uses no network, and
// leaves nothing running. A copy that was taken during a write may be damaged, which is ErrDataLoss: take another.
func ReadCopy(path string) (Copy, error) {
	dir := statedir.Dir(path)
	state, err := dir.Load()
	if err != nil {
		return Copy{}, err
	}
	ring, err := keyring.Load(dir.Keyring())
	if err != nil {
		return Copy{}, err
	}

	c := Copy{Name: state.Self.Name, IsWorker: state.Feed}
	switch {
	case c.IsWorker:
	case state.Store != "":
		c.Pairs, err = journal.ReadCopy(dir.ExternalReplica())
	default:
		c.Pairs, err = raft.ReadCopy(dir.Raft())
	}
	isEmpty := errors.Is(err, fs.ErrNotExist) && !errdefs.IsDataLoss(err) // a missing snapshot is damage
	if err != nil && !isEmpty {
		return Copy{}, fmt.Errorf("read the copy of the cluster's state: %w", err)
	}
	c.Sealer = keyring.NewSet(ring.Keys())
	return c, nil
}
