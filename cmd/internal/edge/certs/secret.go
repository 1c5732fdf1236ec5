package certs

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The certificates that take no order.

// signLeaf gives a name a certificate of the cluster's CA.
func (t *reconciler) signLeaf(ctx context.Context, r *record, w certSpec, now time.Time) error {
	if now.Before(earliest) {
		return fmt.Errorf("the leader's clock says %s: set it, and enable NTP", now.Format(time.DateOnly))
	}

	a, root, err := ensureAuthority(ctx, t.Store, t.Sealer)
	if err != nil {
		return err
	}
	rootKey, err := unsealKey(t.Sealer, a.Sealed)
	if err != nil {
		return t.dropAuthority(ctx, a)
	}

	key, sealed, err := newKey(t.Sealer)
	if err != nil {
		return err
	}
	leaf, err := sign(root, rootKey, r.Name, key.Public(), now)
	if err != nil {
		return err
	}

	r.setCertificate(w, sealed, leaf)
	return nil
}

// dropAuthority makes way for a new CA, after the key of a has failed to open. Since clients trust its root, that waits for every manager
// that may have the sealing key.
func (t *reconciler) dropAuthority(ctx context.Context, a clusterCA) error {
	for _, m := range t.Cluster.Members() {
		if !m.IsWorker() && !m.Alive() {
			return fmt.Errorf("no live manager can open the key of the cluster's CA: start %s, or give it up with "+
				"`minictl node rm --force %[1]s`, after which clients need a new root", m.Name)
		}
	}

	var now clusterCA
	unchanged, err := store.GetJSON(ctx, t.Store, keyAuthority, true, &now)
	if err == nil && bytes.Equal(now.Root, a.Root) {
		if _, err = t.Store.Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: keyAuthority, Delete: true}}}); err == nil {
			t.Log.Warn("the key of the cluster's CA is lost, so clients need a new root from `minictl route ca`")
		}
	}
	return cmp.Or(err, errors.New("the key of the cluster's CA is lost, and a new CA is being made"))
}

// readSecret gives a name the certificate in its secrets, if that is good.
func (t *reconciler) readSecret(r *record, w certSpec, secrets map[string]*object.Secret, now time.Time) error {
	var b bundle
	for _, name := range (api.Route{Cert: w.certSecret, Key: w.keySecret}).Secrets() {
		if secrets[name] == nil {
			return fmt.Errorf("secret %s does not exist: run `minictl secret create %[1]s FILE`", name)
		}

		file, err := t.Sealer.Open(secrets[name].Sealed)
		if err == nil {
			err = b.add(file)
		}
		if err != nil {
			return badSecret(secrets[name], err)
		}
	}

	chain, key, err := b.unexpiredChainFor(r.Name, now)
	if err == nil && now.Before(chain[0].NotBefore) && r.leaf != nil && now.Before(r.leaf.NotAfter) {
		from := chain[0].NotBefore.Format(time.RFC3339)
		return fmt.Errorf("the certificate in secret %s is valid only from %s, and is used from then on", w.certSecret, from)
	}
	if err != nil && w.keySecret != "" {
		err = fmt.Errorf("with the key in %s, %w", w.keySecret, err)
	}
	if err != nil {
		return badSecret(secrets[w.certSecret], err)
	}

	sealed, err := sealKey(t.Sealer, key)
	if err == nil {
		r.setCertificate(w, sealed, chain...)
	}
	return err
}

func badSecret(s *object.Secret, err error) error {
	if s.Spec.Labels[api.LabelDeploy] != "" {
		return fmt.Errorf("secret %s: %w; change its file, and run `minictl deploy`", s.Spec.Name, err)
	}
	return fmt.Errorf("secret %s: %w; `minictl secret update %[1]s FILE` replaces it", s.Spec.Name, err)
}
