package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type pair struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// certify returns a certificate for the names, or a CA's if there are none. key and parent may be nil.
func certify(parent *pair, key crypto.Signer, expires time.Time, names ...string) *pair {
	if key == nil {
		key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}

	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: rand.Text()}, DNSNames: names, NotBefore: expires.Add(-90 * day), NotAfter: expires,
		IsCA: len(names) == 0, BasicConstraintsValid: true,
	}
	if parent == nil {
		parent = &pair{c, key}
	}
	return &pair{must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c, parent.cert, key.Public(), parent.key)))), key}
}

func block(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func (p *pair) certPEM() string { return block("CERTIFICATE", p.cert.Raw) }
func (p *pair) keyPEM() string  { return block("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(p.key))) }

func read(text, name string) ([]*x509.Certificate, error) {
	var b bundle
	if err := b.add([]byte(text)); err != nil {
		return nil, err
	}
	chain, _, err := b.chainFor(name)
	return chain, err
}

func TestPEMAsPeopleSaveIt(t *testing.T) {
	root := certify(nil, nil, start)
	middle := certify(root, nil, start)
	leaf := certify(middle, nil, start, "*.example.test")
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	rsaLeaf := certify(middle, rsaKey, start, "shop.example.test")

	chain, key := leaf.certPEM()+middle.certPEM(), leaf.keyPEM()
	ec := block("EC PARAMETERS", []byte{6, 0}) + block("EC PRIVATE KEY", must(x509.MarshalECPrivateKey(leaf.key.(*ecdsa.PrivateKey))))

	for name, text := range map[string]string{
		"plain":       chain + key,
		"key first":   key + chain,
		"upside down": root.certPEM() + middle.certPEM() + key + leaf.certPEM(),
		"twice":       chain + chain + key,
		"Notepad":     "\ufeff" + strings.ReplaceAll(chain+"\ufeff"+key, "\n", "\r\n"),
		"PowerShell":  "\xff\xfe" + strings.Join(strings.Split(chain+key, ""), "\x00") + "\x00",
		"glued":       strings.TrimSpace(chain) + key,
		"indented":    strings.ReplaceAll(chain+key, "\n", "\n   "),
		"escaped":     strings.ReplaceAll(chain+key, "\n", `\n`),
		"comments":    "Bag Attributes\n friendlyName: M\xfcller\n" + chain + key,
		"EC":          chain + ec,
		"RSA":         rsaLeaf.certPEM() + middle.certPEM() + block("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey)),
	} {
		got, err := read(text, "shop.example.test")
		if err != nil || len(got) != 2 || got[0].IsCA || !got[1].Equal(middle.cert) {
			t.Errorf("%s: a chain of %d, and %v", name, len(got), err)
		}
	}

	if _, err := read(chain+key, "*.example.test"); err != nil {
		t.Errorf("a wildcard does not cover itself: %v", err)
	}

	weak := certify(middle, must(rsa.GenerateKey(rand.Reader, 1024)), start, "a.example.test")
	for _, c := range []struct{ text, name, want string }{
		{chain + block("ENCRYPTED PRIVATE KEY", []byte("x")), "a.example.test", "encrypted"},
		{chain + strings.Replace(key, "-\n", "-\nProc-Type: 4,ENCRYPTED\n\n", 1), "a.example.test", "encrypted"},
		{chain + rsaLeaf.keyPEM(), "a.example.test", "does not belong"},
		{chain + key, "example.test", "is for *.example.test, which does not cover example.test"},
		{chain + key, "a.b.example.test", "does not cover"},
		{rsaLeaf.certPEM() + rsaLeaf.keyPEM(), "*.example.test", "does not cover"},
		{chain, "a.example.test", "no private key"},
		{key, "a.example.test", "no certificate"},
		{key + chain[:len(chain)-100], "a.example.test", "damaged"},
		{string(leaf.cert.Raw), "a.example.test", "not in PEM"},
		{weak.certPEM() + weak.keyPEM(), "a.example.test", "too short"},
	} {
		if _, err := read(c.text, c.name); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	for want, expires := range map[string]time.Time{"<nil>": time.Now().Add(day), "has expired": time.Now().Add(-day)} {
		leaf := certify(nil, nil, expires, "a.test")
		if got := fmt.Sprint(Check("a.test", []byte(leaf.certPEM()), []byte(leaf.keyPEM()))); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzBundle(f *testing.F) {
	leaf := certify(certify(nil, nil, start), nil, start, "a.test")
	f.Add(leaf.certPEM() + leaf.keyPEM())
	f.Add("-----BEGIN CERTIFICATE-----")

	f.Fuzz(func(t *testing.T, text string) {
		chain, err := read(text, "a.test")
		if err == nil && (chain[0].VerifyHostname("a.test") != nil || slices.ContainsFunc(chain[1:], chain[0].Equal)) {
			t.Error("a chain that is of no use")
		}
	})
}
