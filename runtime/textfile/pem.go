package textfile

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
)

// Authorities adds the certificates in a PEM file to a pool.
func Authorities(file string, to *x509.CertPool) error {
	text, err := Read(file)
	if err != nil {
		return fmt.Errorf("read certificates in PEM: %w", err)
	}
	if !to.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s: no certificate in PEM", file)
	}
	return nil
}

// KeyPair is tls.LoadX509KeyPair for files that Read decodes.
func KeyPair(certFile, keyFile string) (pair tls.Certificate, err error) {
	cert, err := Read(certFile)
	if err != nil {
		return pair, err
	}
	key, err := Read(keyFile)
	if err != nil {
		return pair, err
	}
	if pair, err = tls.X509KeyPair(cert, key); err != nil {
		return pair, fmt.Errorf("certificate %s and key %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}
