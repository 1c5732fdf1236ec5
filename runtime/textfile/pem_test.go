package textfile

import (
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/certs"
)

// TestCertificates reads an authority, a certificate and its key as Windows and mail programs save them.
func TestCertificates(t *testing.T) {
	dir := t.TempDir()
	if err := certs.Write(dir, net.IPv4(127, 0, 0, 1)); err != nil {
		t.Fatal(err)
	}
	at := func(name string) string { return filepath.Join(dir, name) }
	clean := map[string]string{}
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		b, err := os.ReadFile(at(name))
		if err != nil {
			t.Fatal(err)
		}
		clean[name] = string(b)
	}

	for form, save := range map[string]func(string) string{
		"clean": func(s string) string { return s }, "Windows": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"UTF-16": func(s string) string { return in16("\ufeff"+s, binary.LittleEndian) },
	} {
		for name, text := range clean {
			if err := os.WriteFile(at(name), []byte(save(text)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		pool := x509.NewCertPool()
		if err := Authorities(at("ca.pem"), pool); err != nil || pool.Equal(x509.NewCertPool()) {
			t.Errorf("%s: authority: %v", form, err)
		}
		if _, err := KeyPair(at("cert.pem"), at("key.pem")); err != nil {
			t.Errorf("%s: %v", form, err)
		}
	}

	block, _ := pem.Decode([]byte(clean["ca.pem"]))
	if err := os.WriteFile(at("ca.cer"), block.Bytes, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Authorities(at("ca.cer"), x509.NewCertPool()); err == nil || !strings.Contains(err.Error(), "in PEM") {
		t.Errorf("binary: %v", err)
	}

	if _, err := KeyPair(at("key.pem"), at("cert.pem")); err == nil || !strings.Contains(err.Error(), "may have been switched") {
		t.Errorf("one for the other: %v", err)
	}
	if err := Authorities(at("key.pem"), x509.NewCertPool()); err == nil || !strings.Contains(err.Error(), "key.pem: no certificate in PEM") {
		t.Errorf("a key for an authority: %v", err)
	}
}
