package replica

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// checkFormat returns an error if a backend's state belongs to a later release.
func checkFormat(b Backend) error {
	pair, found, err := store.Get(context.Background(), b, keyspace.Format, store.ReadLocal)
	if err != nil || !found {
		return nil // whatever is wrong with the backend shows in the caller's next step
	}
	return format.Check(pair.Value)
}

// OtherReleaseError means that the cluster in the external store runs an earlier release than this host, which is not a member.
type OtherReleaseError struct {
	Member node.Node // one that runs that release
}

// Error says what to install.
func (e OtherReleaseError) Error() string {
	return fmt.Sprintf("the cluster in the store runs minictl %s, as on %s: install that version on this host, "+
		"or run `minictl cluster upgrade` first", e.Member.Version, e.Member.Name)
}

// Unwrap returns the error's class.
func (OtherReleaseError) Unwrap() error { return errdefs.ErrFailedPrecondition }

// CheckMayJoin keeps a host from writing to the external store of a cluster that it cannot join. No member is asked in such a join,
// and the host's migrations would stop them all.
func (rep *LocalStore) CheckMayJoin(ctx context.Context) error {
	if !rep.IsExternal() || rep.local.Clustered() {
		return nil
	}

	record, _, err := format.Read(ctx, rep.Backend(), store.ReadFromLeader)
	if err != nil || record.Protocol == node.Protocol {
		return err
	}
	pairs, _, err := rep.Backend().Range(ctx, keyspace.NodePrefix, store.ReadLocal)
	for _, member := range node.DecodeAll(pairs, rep.log) {
		if member.Protocol != node.Protocol {
			return OtherReleaseError{member}
		}
	}
	return err
}
