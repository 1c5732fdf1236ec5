package cluster

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
)

// Seal encrypts a secret for storage in the store. Any member can decrypt it with Open.
func (c *Cluster) Seal(plain []byte) ([]byte, error) {
	ctx, cancel := c.withTimeout(c.ctx, opTimeout)
	defer cancel()
	return c.sealer.Seal(ctx, plain)
}

// Open decrypts the result of Seal.
func (c *Cluster) Open(sealed []byte) ([]byte, error) { return c.sealer.Open(c.ctx, sealed) }

// watchSealing fetches each new sealing key right away, because its creator may be gone by the time it is needed.
func (c *Cluster) watchSealing(ctx context.Context, batches <-chan []store.Event) {
	for range batches {
		if c.sealer.KeyMissing(ctx) {
			everySecond(ctx, func() (done bool) {
				c.sealer.Exchange(ctx)
				return !c.sealer.KeyMissing(ctx)
			})
		}
	}
}
