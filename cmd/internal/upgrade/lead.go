package upgrade

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/wait"
)

const callTimeout = 5 * time.Second

// callReady fails unless a host is healthy on the leader's protocol.
var callReady = rpc.Call[readyRequest, struct{}]{Name: "upgrade/ready", Callers: rpc.Managers, Idempotent: true}

type readyRequest struct {
	// Promise binds a healthy host not to go back until it has vetoed the switch in the store.
	Promise bool `json:"promise,omitempty"`
}

// Handler answers the leader.
func (s *Switch) Handler() rpc.Handler {
	return callReady.Handle(func(_ context.Context, req readyRequest) (struct{}, error) { return struct{}{}, s.answerReady(req) })
}

func (s *Switch) answerReady(req readyRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if isClosed(s.stays) {
		return nil
	}
	if why := s.whyNotReady(); why != "" {
		return errdefs.ErrUnavailable.WithMessage(why)
	}
	if !req.Promise {
		return nil
	}

	if err := s.writePromise(); err != nil {
		return err
	}
	return failpoint.Step("upgrade-promise")
}

// whyNotReady needs s.mu held.
func (s *Switch) whyNotReady() string {
	daemon := s.serving.Load()
	switch {
	case s.withdrawn:
		return "it is going back"
	case daemon == nil || time.Since(daemon.since) < steadyFor:
		return "its daemon is starting"
	case !daemon.HasLeader():
		return "it knows no leader"
	}

	if names := namesOf(s.participants(daemon.Cluster), func(m node.Member) bool { return m.Voter && !m.Alive() }); names != "" {
		return "it does not hear " + names
	}
	return ""
}

// Lead is the leader's loop that keeps the store in today's form. It also gives a new store its format.
func (s *Switch) Lead(ctx context.Context, c Cluster) error {
	changes, err := c.Store.Watch(ctx, keyspace.Format)
	if err != nil {
		return err
	}

	for range changes {
		if stored, _, err := format.Read(ctx, c.Store, store.ReadLocal); err == nil && stored == migrate.Format() {
			continue
		}
		if err := s.raiseProtocol(ctx, c); err != nil {
			return err
		}

		select {
		case <-s.stays: // or this host might go back with a migrated store
		case <-ctx.Done():
			return nil
		}
		migrated := migrate.Cluster{Store: c.Store, Sealer: c.Sealer, Notify: s.logChange, AllowPlainText: s.order != nil && s.order.AllowPlainText}
		if err := migrate.Store(ctx, migrated); err != nil {
			return err
		}
	}
	return nil
}

// raiseProtocol waits until all hosts are ready, and then commits the cluster to this release.
func (s *Switch) raiseProtocol(ctx context.Context, c Cluster) error {
	const logInterval = 10 * time.Second
	logged := time.Now()
	for {
		err := s.tryRaiseProtocol(ctx, c)
		if err == nil {
			return nil
		}
		if time.Since(logged) > logInterval {
			s.log.Warn("the switch waits for hosts", "err", err)
			logged = time.Now()
		}
		if !wait.Sleep(ctx, 2*pollInterval) {
			return errors.Join(ctx.Err(), err)
		}
	}
}

func (s *Switch) tryRaiseProtocol(ctx context.Context, c Cluster) error {
	stored, unchanged, err := format.Read(ctx, c.Store, store.ReadFromLeader)
	if err != nil || stored.Protocol >= node.Protocol {
		return err
	}

	if names := namesOf(c.Members(), hasOtherProtocol); names != "" { // even if left out, since it would be cut off
		return errors.New("the previous release still runs on " + names)
	}

	var hosts []node.Node
	for _, m := range s.participants(c) {
		if !m.Alive() {
			return fmt.Errorf("%s is not heard", m.Name)
		}
		hosts = append(hosts, m.Node)
	}

	// Asking twice spares the usual failure, a host that never gets ready, all promises. Each host can then go back at once.
	asking, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := callReady.DoAll(asking, c.Peers, hosts, readyRequest{}); err != nil {
		return err
	}

	// A host that takes its promise back writes the veto. Reading that first makes the commit fail then, however late it arrives.
	committing, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	notVetoed, err := store.GetJSON(committing, c.Store, keyspace.FormatVeto, store.ReadFromLeader, new(struct{}))
	if err != nil {
		return err
	}
	if _, err := callReady.DoAll(committing, c.Peers, hosts, readyRequest{Promise: true}); err != nil {
		return err
	}
	if err := failpoint.Step("upgrade-commit"); err != nil {
		return err
	}
	stored.Protocol = node.Protocol
	return store.PutJSON(committing, c.Store, []store.Cond{unchanged, notVetoed}, map[string]any{keyspace.Format: stored})
}
