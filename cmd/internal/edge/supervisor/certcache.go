package supervisor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// unsealTimeout limits how long one update waits for other hosts, for all private keys together.
const unsealTimeout = 2 * time.Second

// certificateCache holds the TLS certificates in the form that the proxy needs. Private keys are sealed (encrypted)
// in the cluster's store, and unsealing may have to ask other hosts, so the cache unseals each key only once.
type certificateCache struct {
	unseal func(ctx context.Context, sealed []byte) ([]byte, error)

	// The maps are indexed by domain name. update replaces them and never modifies them, so callers may keep them.
	stored       map[string]*object.Certificate // the store's values that the entries were made from
	certificates map[string]wire.Certificate
	serials      map[string]string
}

// update makes the cache match the stored certificates. If some cannot be loaded, it still loads the others, and
// returns the last error.
func (c *certificateCache) update(ctx context.Context, stored map[string]*object.Certificate) error {
	ctx, cancel := context.WithTimeout(ctx, unsealTimeout)
	defer cancel()

	previous := *c
	c.stored = map[string]*object.Certificate{}
	c.certificates = map[string]wire.Certificate{}
	c.serials = map[string]string{}

	var lastErr error
	for _, cert := range stored {
		if len(cert.Sealed) == 0 {
			continue // not issued yet
		}

		if old := previous.stored[cert.Name]; old != nil {
			// Carry the previous certificate over. It stays in use if its replacement cannot be loaded.
			c.stored[cert.Name] = old
			c.certificates[cert.Name] = previous.certificates[cert.Name]
			c.serials[cert.Name] = previous.serials[cert.Name]

			isUnchanged := bytes.Equal(old.Sealed, cert.Sealed) && bytes.Equal(old.Chain, cert.Chain)
			if isUnchanged {
				continue
			}
		}

		if err := c.load(ctx, cert); err != nil {
			lastErr = fmt.Errorf("%s: %w", cert.Name, err)
		}
	}
	return lastErr
}

// load unseals the certificate's private key, and puts the certificate into the cache.
func (c *certificateCache) load(ctx context.Context, cert *object.Certificate) error {
	leaf := cert.Leaf()
	if leaf == nil {
		return errors.New("its chain cannot be read")
	}
	key, err := c.unseal(ctx, cert.Sealed)
	if err != nil {
		return err
	}

	c.stored[cert.Name] = cert
	c.certificates[cert.Name] = wire.Certificate{Chain: cert.Chain, Key: key}
	c.serials[cert.Name] = leaf.SerialNumber.Text(16)
	return nil
}
