package supervisor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// confirmTimeout limits how long RecordsChanged waits for the proxies. It is shorter than the time for which other
// hosts wait for this host to acknowledge the change.
const confirmTimeout = 3 * time.Second

// RecordsChanged tells the supervisor that endpoints have changed on the networks with the given IDs. If one of them
// is the edge network, the overlay that connects proxies and replicas, RecordsChanged waits until the proxies have
// the new routing table. A replica that has withdrawn its endpoint can then be stopped without losing requests.
func (s *Supervisor) RecordsChanged(ctx context.Context, networks []string) error {
	if !s.hasProxyOn(networks) || !s.mayWork() {
		return nil
	}

	timeout := time.After(confirmTimeout)
	if failpoint.Hit("proxy-timeout") != nil {
		timeout = nil // lets a test tell a deadlock from a slow push
	}

	select {
	case <-s.requestPush():
	case <-timeout:
		// Give up on a proxy that hangs, without failing the change.
		s.cfg.Log.Warn("the proxy has not confirmed a change of replicas", "within", confirmTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// hasProxyOn reports whether this host has a proxy, and the edge network is one of networks.
func (s *Supervisor) hasProxyOn(networks []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Until the store has been read, use the ID that the previous daemon saved.
	edgeNetworkID := s.adoptedSource.Network
	if s.clusterState != nil {
		edgeNetworkID = s.clusterState.networkID
	}
	return len(s.proxies) > 0 && slices.Contains(networks, edgeNetworkID)
}

// requestPush wakes pushLoop. The returned channel is closed at the end of a push that begins after this call.
func (s *Supervisor) requestPush() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.wakePush.Send()
	return s.nextPushDone
}

// pushLoop sends the current routing table to the proxies each time that it is woken, until ctx ends.
func (s *Supervisor) pushLoop(ctx context.Context) {
	var savedSource tableSource
	for {
		s.mu.Lock()
		state := s.clusterState
		done := s.nextPushDone
		s.nextPushDone = make(chan struct{})
		s.mu.Unlock()

		// This includes the proxies that are shutting down, which need the table for their last requests.
		proxies := s.connectedProxies()
		if len(proxies) > 0 {
			// Tell the next daemon how new the table is. A failed write is repeated at the next push.
			source := tableSource{Rev: state.rev, Network: state.networkID}
			if source != savedSource {
				if err := source.write(s.tableSourceFile()); err == nil {
					savedSource = source
				}
			}
			s.pushTable(ctx, state, proxies)
		}
		if ctx.Err() != nil {
			return // leave done open: the proxies may not have the table
		}
		close(done)

		select {
		case <-s.wakePush:
		case <-ctx.Done():
			return
		}
	}
}

// pushTable builds the routing table, sends it to the proxies in parallel, and records which of them confirm it.
func (s *Supervisor) pushTable(ctx context.Context, state *clusterState, proxies []*proxy) {
	startedAt := time.Now()
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	routingTable := table.Build(table.Input{
		Self:         s.cfg.Self().ID,
		Routes:       state.routes,
		Tasks:        state.tasks,
		Records:      s.cfg.EndpointRecords(state.networkID),
		Edge:         state.settings,
		Certificates: state.certificates,
		Passwords:    state.files.passwords,
		Pages:        state.files.pages,
	})
	serials := map[string]string{}
	for name := range routingTable.Certificates {
		serials[name] = state.serials[name]
	}
	confirmed := State{Running: true, Routes: routingTable.Routes, Serials: serials, Thumbprint: routingTable.Thumbprint}
	confirmed.SecretErrors = state.files.secretErrors

	s.noteRestrictions(routingTable)

	var calls sync.WaitGroup
	for _, p := range proxies {
		if p.frozen {
			continue
		}
		calls.Go(func() {
			err := p.client.Set(ctx, routingTable)

			s.mu.Lock()
			defer s.mu.Unlock()

			switch {
			case err == nil:
				p.confirmed = confirmed
				p.unresponsiveSince = time.Time{}
			case p.unresponsiveSince.IsZero():
				// This is the first failure. If the failures last for responseTimeout, reconcile replaces the proxy.
				p.confirmed = State{Error: "the proxy does not answer, and is being replaced: " + err.Error()}
				p.unresponsiveSince = startedAt
				s.wakeReconcile.Send()
			}
		})
	}
	calls.Wait()
}
