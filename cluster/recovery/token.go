package recovery

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/feature/readmit"
	"github.com/minictl/minictl/cluster/membership"
)

// After a split, each part of a cluster (a partition) has a store of its own. To rejoin, a host gives up its store, and
// fetches that of another partition.

// RejoinWithToken is like Rejoin, for a host that the cluster does not list, or that knows none of the cluster's managers. The
// join token shows that the manager at addr is the operator's choice. Unlike in a join, the host keeps its key and its
// containers.
func (r *Recovery) RejoinWithToken(ctx context.Context, token, addr string) error {
	// The preview fails for a wrong token or address, while the control port is still open.
	if _, err := r.Preview(ctx, token, addr, readmit.Work{}); err != nil {
		return fmt.Errorf("rejoin cluster: %w", err)
	}
	parsedToken, err := identity.ParseToken(token)
	if err != nil {
		return fmt.Errorf("rejoin cluster: %w", err)
	}

	return r.runRejoinCommand(ctx, func() (*membership.PendingJoin, error) {
		// Free the control port: the manager dials it back, as it does with any host that joins.
		liveMembers := r.closePort()

		reply, err := r.requestAdmissionWithToken(ctx, parsedToken, addr)
		if err == nil {
			err = r.prepareSwitch(ctx, reply)
		}
		if err != nil {
			r.cfg.Port.ListenOrRetry() // this host stays where it was
			return nil, err
		}
		return r.switchPartition(context.WithoutCancel(ctx), reply, liveMembers)
	})
}

func (r *Recovery) requestAdmissionWithToken(ctx context.Context, token identity.Token, addr string) (membership.AdmitReply, error) {
	const discard = true // the operator has chosen to give up this host's store
	rejoin := r.newRejoinRequest(discard)
	request := membership.JoinRequest{Remote: addr, Token: token, Self: r.env.Local.Self(), Rejoin: &rejoin}

	reply, _, err := r.cfg.JoinClient.RequestAdmission(ctx, request)
	if err != nil {
		return membership.AdmitReply{}, err
	}
	if reply.KeyInUse {
		return membership.AdmitReply{}, fmt.Errorf("a host with this one's key, or its address in the tunnel, is up in that cluster: "+
			"run `minictl cluster leave --force` here, and join as a new node: %w", errdefs.ErrAlreadyExists)
	}
	return reply, nil
}
