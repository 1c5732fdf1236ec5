package recovery

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/feature/readmit"
)

// Preview is the dry run of a rejoin, in which this host gives up its store for that of another part of a split cluster. It
// asks a manager of that part what would become of work, this host's workload.
//
// Without a token, via is the manager's name or ID, as in Rejoin. With a join token, via is the manager's address.
func (r *Recovery) Preview(ctx context.Context, token, via string, work readmit.Work) (preview readmit.Preview, err error) {
	ctx, cancel := r.env.Ops.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()

	const discard = true // ask as a host whose operator has chosen to give up its store
	question := readmit.Question{Request: r.newRejoinRequest(discard), Work: work}
	if token == "" {
		preview, err = r.previewAsMember(ctx, via, question)
	} else {
		preview, err = r.previewWithToken(ctx, token, via, question)
	}

	// A worker has no objects to merge into the other store, whichever role it gets there.
	if hasWorkerStore := r.env.UsesFeed(); hasWorkerStore {
		preview.Merges = false
	}
	return preview, err
}

func (r *Recovery) previewAsMember(ctx context.Context, via string, question readmit.Question) (readmit.Preview, error) {
	manager, err := r.pickManager(ctx, via)
	if err != nil {
		return readmit.Preview{}, err
	}

	client := r.newRejoinClient()
	defer client.Close()
	return readmit.CallPreview.Do(ctx, client, manager, question)
}

func (r *Recovery) previewWithToken(ctx context.Context, token, addr string, question readmit.Question) (readmit.Preview, error) {
	parsedToken, err := identity.ParseToken(token)
	if err != nil {
		return readmit.Preview{}, err
	}
	if err := r.env.RequireRaft("rejoin"); err != nil {
		return readmit.Preview{}, err
	}
	// A machine that may have been started from a copy of a member's disk must not act as that member.
	if err := r.env.RequireNotClone(); err != nil {
		return readmit.Preview{}, err
	}
	if !r.env.Local.Clustered() {
		return readmit.Preview{}, fmt.Errorf("this host is in no cluster: run `minictl cluster join` with that token: %w",
			errdefs.ErrFailedPrecondition)
	}
	return r.cfg.JoinClient.PreviewRejoin(ctx, addr, parsedToken, question)
}
