package textfile

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
)

// Authorities adds the certificates in a file to a pool. It accepts PEM, and DER, which Windows exports by default.
func Authorities(file string, to *x509.CertPool) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if der, err := x509.ParseCertificates(b); err == nil && len(der) > 0 {
		for _, c := range der {
			to.AddCert(c)
		}
		return nil
	}

	text, err := Decode(b)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if !to.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s: %s", file, lacking(text, "certificate"))
	}
	return nil
}

// KeyPair reads a certificate and its key.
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
		return pair, fmt.Errorf("certificate %s (%s) and key %s (%s): %w", certFile, describePEM(cert), keyFile, describePEM(key), err)
	}
	return pair, nil
}

func lacking(text []byte, want string) string {
	return fmt.Sprintf("no %s in PEM: it has %s", want, describePEM(text))
}

// describePEM names a file's first PEM block, to reveal a mix-up of key and certificate.
func describePEM(text []byte) string {
	if block, _ := pem.Decode(text); block != nil {
		return "a " + block.Type
	}
	return "no PEM"
}
