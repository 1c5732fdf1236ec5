package records

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// renewInterval is how often a withdrawal is written again while somebody waits for it.
	renewInterval = 30 * time.Second
	// withdrawalPatience is how long the provider or the cluster may fail before a withdrawal does.
	withdrawalPatience = 45 * time.Second
	// withdrawalSlack is what a withdrawal may take beyond a domain's own waits, as for a host whose health is in doubt.
	withdrawalSlack = 5 * time.Minute
)

// callWithdraw is Backend.advance for a worker that leaves. A worker can withdraw only itself.
var callWithdraw = rpc.Call[withdrawRequest, progress]{Name: "stream/dns-withdraw", Callers: rpc.Members, Idempotent: true}

type withdrawRequest struct {
	End bool `json:",omitempty"` // the worker has given up
}

// progress is the state of a withdrawal.
type progress struct {
	api.DNSWithdrawal
	IsDone bool          `json:",omitempty"`
	Limit  time.Duration `json:",omitempty"` // how long the withdrawal may take in all
}

// WithdrawHandler returns the handler with which a manager serves its workers.
func WithdrawHandler(backend func() *Backend) rpc.Handler {
	return callWithdraw.Handle(func(ctx context.Context, req withdrawRequest) (progress, error) {
		if req.End {
			return progress{}, backend().DNSEndWithdrawal(ctx, string(rpc.Peer(ctx)))
		}
		return backend().advance(ctx, rpc.Peer(ctx))
	})
}

// DNSWithdraw takes a host out of the records, and returns once no visitor is sent there any more.
func (b *Backend) DNSWithdraw(ctx context.Context, ref string) (api.DNSWithdrawal, error) {
	member, err := b.Member(ref)
	if err != nil {
		return api.DNSWithdrawal{}, err
	}
	result, err := awaitWithdrawal(ctx, member.Name, func() (progress, error) { return b.advance(ctx, member.ID) })
	if err != nil && ctx.Err() == nil {
		_ = b.DNSEndWithdrawal(ctx, ref) // the host stays in service, and a withdrawal also ends by itself
	}
	return result, err
}

// WithdrawSelf is DNSWithdraw for this host, which may be a worker.
func (b *Backend) WithdrawSelf(ctx context.Context) error {
	self, err := b.Member("self")
	if err != nil {
		return err
	}
	if !self.IsWorker() {
		_, err := b.DNSWithdraw(ctx, string(self.ID))
		return err
	}

	// Only a manager knows whether the cluster keeps records. Without one, the leave fails by itself, and says why.
	hasRecords := false
	_, err = awaitWithdrawal(ctx, self.Name, func() (progress, error) {
		state, hasAnswer, err := b.askManagers(ctx, withdrawRequest{})
		hasRecords = hasRecords || hasAnswer
		if !hasRecords {
			return progress{IsDone: true}, nil
		}
		return state, err
	})
	if err != nil {
		_, _, _ = b.askManagers(ctx, withdrawRequest{End: true}) // as in DNSWithdraw
	}
	return err
}

// askManagers returns the first manager's answer to callWithdraw.
func (b *Backend) askManagers(ctx context.Context, req withdrawRequest) (state progress, hasAnswer bool, err error) {
	err = errors.New("no manager answers")
	for _, m := range b.Members() {
		if m.IsWorker() || m.Witness || !m.Alive() {
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, 3*callTimeout)
		state, err = callWithdraw.Do(callCtx, b.Peers, m.ID, req)
		cancel()
		if _, isAnswer := errors.AsType[*rpc.Error](err); err == nil || isAnswer {
			return state, true, err
		}
	}
	return state, false, err
}

func awaitWithdrawal(ctx context.Context, hostName string, advance func() (progress, error)) (api.DNSWithdrawal, error) {
	began := time.Now()
	var failingSince time.Time
	for {
		state, err := advance()
		if err == nil && state.IsDone {
			return state.DNSWithdrawal, nil
		}
		if err == nil && time.Since(began) > state.Limit {
			err = fmt.Errorf("the leader has not finished that within %s: see `minictl cluster status`", state.Limit)
		}
		if track(&failingSince, err != nil, time.Now()) >= withdrawalPatience {
			return api.DNSWithdrawal{}, apierror.New(errdefs.ErrFailedPrecondition, "cannot take %s out of DNS: %s", hostName, err.Error())
		}
		if !wait.Sleep(ctx, tick) {
			return api.DNSWithdrawal{}, ctx.Err()
		}
	}
}

// advance begins or renews a host's withdrawal, and says how far the leader has come with it.
func (b *Backend) advance(ctx context.Context, id node.ID) (progress, error) {
	domains, err := Domains(ctx, b.Store)
	domains = slices.DeleteFunc(domains, func(domain api.DNSDomainStatus) bool { return !domain.IsActive() })
	isWitness := slices.ContainsFunc(b.Members(), func(m node.Member) bool { return m.ID == id && m.Witness })
	if err != nil || len(domains) == 0 || isWitness {
		return progress{IsDone: true}, err
	}
	if err := b.renew(ctx, id); err != nil {
		return progress{}, err
	}

	state := progress{IsDone: true}
	for _, domain := range domains {
		if domain.Error != "" {
			return progress{}, errors.New(domain.Error)
		}
		state.Limit = max(state.Limit, domain.Wait+domain.CacheTime()+withdrawalSlack)
		var h api.DNSHostStatus
		if i := slices.IndexFunc(domain.Hosts, func(h api.DNSHostStatus) bool { return h.ID == string(id) }); i >= 0 {
			h = domain.Hosts[i]
		}

		switch {
		case h.Irreplaceable:
			state.Warnings = append(state.Warnings,
				fmt.Sprintf("%s stays in the DNS records of %s, because some name there has no other host", h.Name, domain.Name))
		case !h.Withdrawn:
			state.IsDone = false
		case time.Now().Before(domain.LongTTLUntil):
			state.Warnings = append(state.Warnings, fmt.Sprintf("the DNS records of %s have had a longer TTL, so some visitors may "+
				"still be sent to %s for %s", domain.Name, h.Name, time.Until(domain.LongTTLUntil).Round(time.Second)))
		}
	}
	return state, nil
}

func (b *Backend) renew(ctx context.Context, id node.ID) error {
	var last withdrawal
	if _, err := store.GetJSON(ctx, b.Store, keyWithdrawal+string(id), store.ReadLocal, &last); err != nil {
		return err
	}
	if time.Since(last.Renewed).Abs() < renewInterval {
		return nil
	}

	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()
	if err := store.PutJSON(ctx, b.Store, nil, map[string]any{keyWithdrawal + string(id): withdrawal{Renewed: time.Now()}}); err != nil {
		return b.Quorum.Explain("change DNS records", err)
	}
	return nil
}

// DNSEndWithdrawal lets a host return to the records before its withdrawal would end.
func (b *Backend) DNSEndWithdrawal(ctx context.Context, ref string) error {
	member, err := b.Member(ref)
	if err != nil {
		return err
	}

	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()
	if _, err := b.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyWithdrawal + string(member.ID), Delete: true}}}); err != nil {
		return b.Quorum.Explain("change DNS records", err)
	}
	return nil
}
