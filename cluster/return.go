package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/readmit"
)

// Preview says what Rejoin, or with a token Return, would mean for some work. It changes nothing.
func (rec *Recovery) Preview(ctx context.Context, token, via string, work readmit.Work) (p readmit.Preview, err error) {
	ctx, cancel := rec.ops.withTimeout(ctx, opTimeout)
	defer cancel()

	defer func() { p.Merges = p.Merges && !rec.local.State().Feed }() // a worker has nothing to bring, whatever it returns as

	q := readmit.Question{Request: rec.request(true), Work: work}
	if token != "" {
		return rec.previewReturn(ctx, token, via, q)
	}

	to, err := rec.otherPartition(ctx, via)
	if err != nil {
		return p, err
	}

	client := rec.dialPartition()
	defer client.Close()
	return readmit.CallPreview.Do(ctx, client, to, q)
}

func (rec *Recovery) previewReturn(ctx context.Context, token, addr string, q readmit.Question) (p readmit.Preview, err error) {
	tok, err := identity.ParseToken(token)
	if err != nil {
		return p, err
	}
	if err := cmp.Or(rec.cfg.errExternal("rejoin"), rec.errCopy()); err != nil {
		return p, err
	}
	if !rec.local.Clustered() {
		return p, fmt.Errorf("this host is in no cluster: run `minictl cluster join` with that token: %w", errdefs.ErrFailedPrecondition)
	}

	conn, client, err := rec.membership.dialManager(ctx, remoteAddr(addr), tok)
	if err != nil {
		return p, err
	}
	defer client.Close()
	defer conn.Close()

	q.Secret, q.Node = tok.Secret, rec.local.Self().ID
	if p, err = readmit.CallPreviewByToken.Do(ctx, client, "member", q); errdefs.IsNotImplemented(err) {
		err = fmt.Errorf("the minictl at %s is too old to take a host back by a token: upgrade it: %w", addr, errdefs.ErrFailedPrecondition)
	}
	return p, err
}

// Return is Rejoin for a host that the cluster does not list, or that knows none of its managers. The token shows that the manager
// at addr is the operator's choice, and admits this host with the key that it has.
func (rec *Recovery) Return(ctx context.Context, token, addr string) error {
	if _, err := rec.Preview(ctx, token, addr, readmit.Work{}); err != nil { // an older manager would take this host for a new one
		return fmt.Errorf("rejoin cluster: %w", err)
	}

	return rec.abandonPartition(ctx, func() (pendingJoin, error) {
		tok, _ := identity.ParseToken(token)                // Preview has
		request, live := rec.request(true), rec.closePort() // the manager dials the port back, as that of any host that joins

		r, _, err := rec.membership.awaitAdmission(ctx, JoinOptions{Remote: addr, rejoin: &request}, tok, rec.local.Self())
		if err == nil && r.Copy {
			err = fmt.Errorf("a host with this one's key, or its address in the tunnel, is up in that cluster: "+
				"run `minictl cluster leave --force` here, and join as a new node: %w", errdefs.ErrAlreadyExists)
		}
		if err == nil {
			err = rec.prepareSwitch(ctx, r)
		}
		if err != nil {
			rec.server.keepListening()
			return pendingJoin{}, err
		}
		return rec.enterPartition(context.WithoutCancel(ctx), r, live)
	})
}

// errCopy keeps a machine that may be a copy from writing the record of the host whose key it has.
func (l *layers) errCopy() error {
	if st := l.local.State(); st.Standing != machine.Host {
		return errdefs.ErrFailedPrecondition.WithMessage(st.Standing.Explain(st.Self.Name))
	}
	return nil
}
