package agent

import (
	"bytes"
	"context"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Ports lists the ingress ports that this host could not open.
type Ports interface {
	ClosedPorts() []object.ClosedPort
}

// followPorts periodically reports the closed ports to the store.
func (a *Agent) followPorts(ctx context.Context) {
	for range wait.Every(ctx, compareEvery) {
		if err := a.reportPorts(ctx); err != nil {
			a.log.Debug("cannot report closed ports; will retry", "err", err)
		}
	}
}

// reportPortsOf reports the closed ports before a task that publishes any counts as ready. Otherwise a deploy could succeed before
// the next periodic report.
func (a *Agent) reportPortsOf(ctx context.Context, t *object.Task) {
	if len(ingress(t.Endpoint.Ports)) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	_ = a.reportPorts(ctx) // followPorts tries again
}

func (a *Agent) reportPorts(ctx context.Context) error {
	op := store.Op{Key: object.KeyPorts + a.cfg.Node(), Delete: true}
	known, _, err := store.Get(ctx, a.cfg.Store, op.Key, false)
	if err != nil {
		return err
	}
	if closed := a.cfg.Ports.ClosedPorts(); len(closed) > 0 {
		if op, err = object.Put(op.Key, closed); err != nil {
			return err
		}
	}
	if !bytes.Equal(known.Value, op.Value) {
		_, err = a.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{op}})
	}
	return err
}
