package certs

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"time"

	"github.com/minictl/minictl/cluster/store"
)

const (
	day = 24 * time.Hour

	// A leaf is renewed with a third of its life left, so a cluster may be off for four months. Apple's clients accept 825 days from
	// a root that the user has added, and 398 from any.
	leafLifetime = 365 * day
	// backdate is for clients whose clocks are behind.
	backdate = day
)

// clusterCA is the cluster's CA for private names. It is not the one that certifies hosts, so that trusting it admits nobody.
type clusterCA struct {
	Root   []byte // DER
	Sealed []byte // its key
}

// Root returns the root of the cluster's CA in PEM, and creates that CA if there is none. It works on managers.
func Root(ctx context.Context, s store.Store, sealer Sealer) ([]byte, error) {
	_, root, err := ensureAuthority(ctx, s, sealer)
	if err != nil {
		return nil, err
	}
	return encodeChain(root), nil
}

func ensureAuthority(ctx context.Context, s store.Store, sealer Sealer) (a clusterCA, root *x509.Certificate, err error) {
	if _, err = store.GetJSON(ctx, s, keyAuthority, false, &a); err == nil && a.Root == nil {
		_, err = store.Update(ctx, s, func() (store.Txn, error) {
			absent, err := store.GetJSON(ctx, s, keyAuthority, true, &a)
			if err != nil || absent.Rev != 0 {
				return store.Txn{}, err
			}
			if a, err = newAuthority(sealer); err != nil {
				return store.Txn{}, err
			}
			return store.JSONTxn([]store.Cond{absent}, map[string]any{keyAuthority: a})
		})
	}
	if err != nil {
		return a, nil, fmt.Errorf("get the cluster's CA: %w", err)
	}

	root, err = x509.ParseCertificate(a.Root)
	return a, root, err
}

// newAuthority takes no date from the clock. The root is installed by hand on clients, so it must not depend on what a host
// without a battery believed at that moment.
func newAuthority(sealer Sealer) (a clusterCA, err error) {
	key, sealed, err := newKey(sealer)
	if err != nil {
		return a, err
	}

	root := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"minictl"}, CommonName: "minictl cluster CA " + rand.Text()[:8]},
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	return clusterCA{Root: der, Sealed: sealed}, err
}

// sign returns a leaf for a name or an address.
func sign(root *x509.Certificate, rootKey crypto.Signer, name string, key crypto.PublicKey, now time.Time) (*x509.Certificate, error) {
	leaf := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"minictl"}},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(leafLifetime), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	if ip := net.ParseIP(name); ip != nil {
		leaf.IPAddresses = []net.IP{ip}
	} else {
		leaf.DNSNames = []string{name}
	}

	der, err := x509.CreateCertificate(rand.Reader, leaf, root, key, rootKey)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}
