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
	edge := k.adopted.Network
	if k.facts != nil {
		edge = k.facts.network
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
	case <-k.nextFeed():
	case <-timeout:
		k.cfg.Log.Warn("the proxy has not confirmed a change of replicas", "within", withdrawTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// nextFeed returns a channel that is closed after a round of feed that has not begun yet.
func (k *Supervisor) nextFeed() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.toFeed.Send()
	return k.fed
}

// feed gives the proxies their table until ctx ends. Those that retire need it too, for their last requests.
func (k *Supervisor) feed(ctx context.Context) {
	var noted source
	for {
		k.mu.Lock()
		f, done := k.facts, k.fed
		k.fed = make(chan struct{})
		k.mu.Unlock()

		if proxies := k.all(); len(proxies) > 0 {
			if now := (source{f.rev, f.network}); now != noted && now.write(k.sourceFile()) == nil {
				noted = now
			}
			k.set(ctx, f, proxies)
		}
		if ctx.Err() != nil {
			return // nothing is confirmed
		}
		close(done)

		select {
		case <-k.toFeed:
		case <-ctx.Done():
			return
		}
	}
}

func (k *Supervisor) set(ctx context.Context, f *facts, proxies []*proxy) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, hangTimeout)
	defer cancel()

	t := table.Build(table.Input{
		Services: f.services, Tasks: f.tasks, Records: k.cfg.Records(f.network), Edge: f.edge, Certificates: f.certificates,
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
				p.serves, p.silent = serves, time.Time{}
			case p.silent.IsZero():
				p.serves, p.silent = State{Error: "the proxy does not answer, and is being replaced: " + err.Error()}, began
				k.toTend.Send()
			}
		})
	}
	calls.Wait()
}
