package credentials

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Secrets encrypts ("seals") secrets with sealing keys. Only managers have these keys, and they fetch them from each other.
type Secrets struct {
	ops    *core.Operations
	sealer *sealing.Sealer
}

// NewSecrets returns a Secrets. The caller starts WatchSealingKey and RunKeyFetcher.
func NewSecrets(ops *core.Operations, sealer *sealing.Sealer) *Secrets {
	return &Secrets{ops: ops, sealer: sealer}
}

// Seal encrypts a secret for storage in the store. Any manager can decrypt the result with Open.
func (s *Secrets) Seal(plain []byte) ([]byte, error) {
	ctx, cancel := s.ops.WithTimeout(s.ops.Context(), core.OperationTimeout)
	defer cancel()
	return s.sealer.Seal(ctx, plain)
}

// Open decrypts the result of Seal. On a worker, it decrypts a secret that a manager has re-encrypted for this worker.
func (s *Secrets) Open(sealed []byte) ([]byte, error) { return s.sealer.Open(s.ops.Context(), sealed) }

// OpenWithin is like Open, but ctx limits the wait for a key that must be fetched from another host.
func (s *Secrets) OpenWithin(ctx context.Context, sealed []byte) ([]byte, error) {
	return s.sealer.Open(ctx, sealed)
}

// WatchSealingKey fetches each new sealing key as soon as the store names it, because the host that created the key may be
// gone by the time the key is needed.
func (s *Secrets) WatchSealingKey(batches <-chan []store.Event) {
	ctx := s.ops.Context()
	for range batches {
		if !s.sealer.KeyMissing(ctx) {
			continue
		}
		core.EverySecond(ctx, func() (done bool) {
			s.sealer.Exchange(ctx)
			return !s.sealer.KeyMissing(ctx)
		})
	}
}

// RunKeyFetcher asks the other managers for their keys whenever this host lacked the key to re-encrypt a secret for a
// worker. It asks at most once a second, until ctx ends.
func (s *Secrets) RunKeyFetcher(ctx context.Context) {
	for {
		select {
		case <-s.sealer.Missed():
		case <-ctx.Done():
			return
		}

		s.sealer.Exchange(ctx)
		if !wait.Sleep(ctx, time.Second) {
			return
		}
	}
}
