package supervisor

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

const (
	// withdrawTimeout bounds a withdrawal's wait for the proxies. It is less than other hosts wait for this one.
	withdrawTimeout = 3 * time.Second
	// hangTimeout is how long a proxy may fail to answer before it is replaced.
	hangTimeout = 10 * time.Second
	// checkEvery is how often a proxy is looked after although nothing has happened.
	checkEvery = 5 * time.Second
)

// RecordsChanged returns when the proxies know the present records, if the edge network is among networks. It gives up on one that hangs.
func (k *Supervisor) RecordsChanged(ctx context.Context, networks []string) error {
	k.mu.Lock()
	edge := k.adoptedSource.Network
	if k.clusterState != nil {
		edge = k.clusterState.networkID
	}
	concerned := len(k.proxies) > 0 && slices.Contains(networks, edge)
	k.mu.Unlock()
	if !concerned || !k.isRestored() {
		return nil
	}

	timeout := time.After(withdrawTimeout)
	if failpoint.Hit("proxy-timeout") != nil {
		timeout = nil // so that a test can tell a wait that cannot end from a slow one
	}

	select {
	case <-k.requestPush():
	case <-timeout:
		k.cfg.Log.Warn("the proxy has not confirmed a change of replicas", "within", withdrawTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// requestPush returns a channel that is closed after a round of feed that has not begun yet.
func (k *Supervisor) requestPush() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.wakePush.Send()
	return k.nextPushDone
}

// pushLoop gives the proxies their table until ctx ends. Those that retire need it too, for their last requests.
func (k *Supervisor) pushLoop(ctx context.Context) {
	var noted tableSource
	for {
		k.mu.Lock()
		f, done := k.clusterState, k.nextPushDone
		k.nextPushDone = make(chan struct{})
		k.mu.Unlock()

		if proxies := k.connectedProxies(); len(proxies) > 0 {
			if now := (tableSource{f.rev, f.networkID}); now != noted && now.write(k.sourceFile()) == nil {
				noted = now
			}
			k.pushTable(ctx, f, proxies)
		}
		if ctx.Err() != nil {
			return // nothing is confirmed
		}
		close(done)

		select {
		case <-k.wakePush:
		case <-ctx.Done():
			return
		}
	}
}

func (k *Supervisor) pushTable(ctx context.Context, f *clusterState, proxies []*proxy) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	t := table.Build(table.Input{
		Services: f.services, Tasks: f.tasks, Records: k.cfg.EndpointRecords(f.networkID), Edge: f.edge, Certificates: f.certificates,
	})
	serves := State{Running: true, Routes: t.Routes, Serials: map[string]string{}, Thumbprint: t.Thumbprint}
	for name := range t.Certificates {
		serves.Serials[name] = f.serials[name]
	}

	var calls sync.WaitGroup
	for _, p := range proxies {
		calls.Go(func() {
			err := p.client.Set(ctx, t)

			k.mu.Lock()
			defer k.mu.Unlock()

			switch {
			case err == nil:
				p.confirmed, p.unresponsiveSince = serves, time.Time{}
			case p.unresponsiveSince.IsZero():
				p.confirmed, p.unresponsiveSince = State{Error: "the proxy does not answer, and is being replaced: " + err.Error()}, began
				k.wakeReconcile.Send()
			}
		})
	}
	calls.Wait()
}
