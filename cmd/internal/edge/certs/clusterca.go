package certs

import (
	"bytes"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/minictl/minictl/cluster/store"
)

const (
	// leafLifetime is the lifetime of the certificates that the cluster's CA signs. They are renewed with a third of
	// it left, so a cluster may be switched off for four months. Apple's clients accept at most 825 days from a root
	// that the user has added, and 398 days from any root.
	leafLifetime = 365 * day
	// leafBackdate makes a new certificate valid for clients whose clocks are behind.
	leafBackdate = day
)

// clusterCA is the cluster's own CA for private domain names, as the cluster's store holds it. It is separate from
// the CA that certifies the cluster's hosts, so that trusting it admits nobody to the cluster.
type clusterCA struct {
	Root   []byte // the root certificate, in DER
	Sealed []byte // the root's encrypted private key
}

// Root returns the root certificate of the cluster's CA in PEM. It creates the CA if there is none. It works on any
// manager, not only on the leader.
func Root(ctx context.Context, s store.Store, sealer Sealer) ([]byte, error) {
	_, root, err := ensureClusterCA(ctx, s, sealer)
	if err != nil {
		return nil, err
	}
	return encodeChain(root), nil
}

// ensureClusterCA returns the stored CA and its parsed root certificate. It creates the CA if there is none.
func ensureClusterCA(ctx context.Context, s store.Store, sealer Sealer) (clusterCA, *x509.Certificate, error) {
	var ca clusterCA
	_, err := store.GetJSON(ctx, s, keyClusterCA, false, &ca)
	if err == nil && ca.Root == nil {
		ca, err = createClusterCA(ctx, s, sealer)
	}
	if err != nil {
		return clusterCA{}, nil, fmt.Errorf("get the cluster's CA: %w", err)
	}

	root, err := x509.ParseCertificate(ca.Root)
	return ca, root, err
}

// createClusterCA generates and stores a CA. If another manager has stored one first, it returns that CA.
func createClusterCA(ctx context.Context, s store.Store, sealer Sealer) (clusterCA, error) {
	var ca clusterCA
	_, err := store.Update(ctx, s, func() (store.Txn, error) {
		unchanged, err := store.GetJSON(ctx, s, keyClusterCA, true, &ca)
		if err != nil {
			return store.Txn{}, err
		}
		if unchanged.Rev != 0 {
			return store.Txn{}, nil // the CA exists
		}

		if ca, err = generateClusterCA(sealer); err != nil {
			return store.Txn{}, err
		}
		return store.JSONTxn([]store.Cond{unchanged}, map[string]any{keyClusterCA: ca})
	})
	return ca, err
}

func generateClusterCA(sealer Sealer) (clusterCA, error) {
	key, sealedKey, err := newKey(sealer)
	if err != nil {
		return clusterCA{}, err
	}

	template := &x509.Certificate{
		Subject: pkix.Name{Organization: []string{"minictl"}, CommonName: "minictl cluster CA " + rand.Text()[:8]},

		// The dates are fixed. Users install the root on their clients by hand, so it must be valid even if it was
		// created on a host whose clock has no battery.
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:  time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),

		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return clusterCA{Root: der, Sealed: sealedKey}, err
}

// issueFromClusterCA creates a private key and a certificate, and puts them into rec, the domain name's record.
func (r *reconciler) issueFromClusterCA(ctx context.Context, rec *record, spec certSpec, now time.Time) error {
	if !isClockSet(now) {
		return fmt.Errorf("the leader's clock says %s: set it, and enable NTP", now.Format(time.DateOnly))
	}

	ca, root, err := ensureClusterCA(ctx, r.Store, r.Sealer)
	if err != nil {
		return err
	}
	rootKey, err := unsealKey(r.Sealer, ca.Sealed)
	if err != nil {
		if err := r.discardClusterCA(ctx, ca); err != nil {
			return err
		}
		// The next attempt creates the new CA.
		return errors.New("the key of the cluster's CA is lost, and a new CA is being made")
	}

	key, sealedKey, err := newKey(r.Sealer)
	if err != nil {
		return err
	}
	leaf, err := signLeaf(root, rootKey, rec.Name, key.Public(), now)
	if err != nil {
		return err
	}

	rec.setCertificate(spec, sealedKey, leaf)
	return nil
}

// discardClusterCA deletes a CA whose private key cannot be decrypted.
func (r *reconciler) discardClusterCA(ctx context.Context, unusable clusterCA) error {
	// Clients trust this root. Keep it while a manager is down, because that manager may be able to decrypt the key.
	for _, member := range r.Cluster.Members() {
		if !member.IsWorker() && !member.Alive() {
			return fmt.Errorf("no live manager can open the key of the cluster's CA: start %s, or give it up with "+
				"`minictl node rm --force %[1]s`, after which clients need a new root", member.Name)
		}
	}

	var current clusterCA
	unchanged, err := store.GetJSON(ctx, r.Store, keyClusterCA, true, &current)
	if err != nil {
		return err
	}
	if !bytes.Equal(current.Root, unusable.Root) {
		return nil // another job has already discarded the CA
	}

	txn := store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: keyClusterCA, Delete: true}}}
	if _, err := r.Store.Txn(ctx, txn); err != nil {
		return err
	}
	r.Log.Warn("the key of the cluster's CA is lost, so clients need a new root from `minictl route ca`")
	return nil
}

// signLeaf returns a server certificate for name, which is a domain name or an IP address.
func signLeaf(root *x509.Certificate, rootKey crypto.Signer, name string, key crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"minictl"}},
		NotBefore:             now.Add(-leafBackdate),
		NotAfter:              now.Add(leafLifetime),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if ip := net.ParseIP(name); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{name}
	}

	der, err := x509.CreateCertificate(rand.Reader, template, root, key, rootKey)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
