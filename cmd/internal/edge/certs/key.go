package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
)

var errUnknownKeyFormat = errors.New("it is no RSA, EC or PKCS 8 key")

// Sealer encrypts (seals) and decrypts (opens) private keys, which the cluster's store never holds in the clear.
type Sealer interface {
	Seal(plain []byte) ([]byte, error)
	Open(sealed []byte) ([]byte, error)
}

// newKey generates a private key. It returns the key, and its sealed form for the store.
func newKey(sealer Sealer) (key crypto.Signer, sealed []byte, err error) {
	key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	sealed, err = sealKey(sealer, key)
	return key, sealed, err
}

// sealKey encodes a private key in PEM, and encrypts it.
func sealKey(sealer Sealer, key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return sealer.Seal(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// unsealKey is the inverse of sealKey.
func unsealKey(sealer Sealer, sealed []byte) (crypto.Signer, error) {
	keyPEM, err := sealer.Open(sealed)
	if err != nil {
		return nil, err
	}

	block, _ := pem.Decode(keyPEM)
	if block == nil {
		return nil, errUnknownKeyFormat
	}
	return parseKey(block.Bytes)
}

// parseKey parses a private key. It tries each format, because some programs put the wrong type on a PEM block.
func parseKey(der []byte) (crypto.Signer, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}

	key, _ := x509.ParsePKCS8PrivateKey(der)
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, errUnknownKeyFormat
}

// isKeyOf reports whether key is the private key of cert.
func isKeyOf(key crypto.Signer, cert *x509.Certificate) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(cert.PublicKey)
}

// isWeakKey reports whether the key is too short for browsers.
func isWeakKey(key crypto.Signer) bool {
	switch key := key.(type) {
	case *rsa.PrivateKey:
		return key.N.BitLen() < 2048
	case *ecdsa.PrivateKey:
		return key.Params().BitSize < 256
	}
	return false
}
