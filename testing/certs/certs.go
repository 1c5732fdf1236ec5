// Package certs creates a CA and a certificate for tests, under docker's file names.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Write creates ca.pem, cert.pem and key.pem in dir. The certificate is valid for one day, for a client and for a
// server at any of addrs.
func Write(dir string, addrs ...net.IP) error { return issue(dir, nil, addrs) }

// WriteNamed is like Write for a server with DNS names.
func WriteNamed(dir string, names ...string) error { return issue(dir, names, nil) }

func issue(dir string, names []string, addrs []net.IP) error {
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}

	ca, leaf := template(1, "test CA"), template(2, "test") // with one name, OpenSSL takes the leaf for self-signed
	ca.IsCA, ca.BasicConstraintsValid, ca.KeyUsage = true, true, x509.KeyUsageCertSign
	leaf.DNSNames, leaf.IPAddresses, leaf.ExtKeyUsage = names, addrs, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return err
	}

	leafDER, err := x509.CreateCertificate(rand.Reader, leaf, ca, key.Public(), caKey)
	if err != nil {
		return err
	}

	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}

	return errors.Join(
		write(dir, "ca.pem", "CERTIFICATE", caDER), write(dir, "cert.pem", "CERTIFICATE", leafDER), write(dir, "key.pem", "PRIVATE KEY", keyDER))
}

func template(serial int64, name string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{SerialNumber: big.NewInt(serial), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(24 * time.Hour)}
}

func write(dir, name, kind string, der []byte) error {
	return os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
