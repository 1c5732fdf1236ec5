package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/textfile"
)

const maxChain = 10

// pemBlock is more lenient than package pem: cat joins files without a line end and with their byte-order marks, and YAML indents.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)(-----END [A-Z0-9 ]+-----|\z)`)

// bundle is the certificates and keys of some files, in any order.
type bundle struct {
	certs []*x509.Certificate
	keys  []crypto.Signer
}

// Check returns why the contents of a route's secrets would give its name no certificate.
func Check(name string, files ...[]byte) error {
	var b bundle
	for _, file := range files {
		if err := b.add(file); err != nil {
			return err
		}
	}

	_, _, err := b.unexpiredChainFor(name, time.Now())
	return err
}

// add reads a file.
func (b *bundle) add(file []byte) error {
	if text, err := textfile.Decode(file); err == nil { // a comment may be in any encoding
		file = text
	}

	blocks := pemBlock.FindAllStringSubmatch(string(file), -1)
	if len(blocks) == 0 {
		return errors.New("it is not in PEM, which has lines like -----BEGIN CERTIFICATE-----: convert it with `openssl x509` or `openssl pkcs12`")
	}

	for _, block := range blocks {
		kind, body := block[1], strings.NewReplacer(`\r`, "", `\n`, "").Replace(block[2])
		der, _ := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), "")) // a part of it does not parse

		switch {
		case kind == "ENCRYPTED PRIVATE KEY" || strings.Contains(body, "4,ENCRYPTED"):
			return errors.New("its key is encrypted: remove the passphrase with `openssl pkey -in KEY -out PLAIN`")

		case kind == "CERTIFICATE":
			c, err := x509.ParseCertificate(der)
			if err != nil {
				return fmt.Errorf("a certificate in it is damaged (%w)", err)
			}
			b.certs = append(b.certs, c)

		case strings.HasSuffix(kind, "PRIVATE KEY"):
			key, err := parseKey(der)
			if err != nil {
				return fmt.Errorf("its key cannot be read: %w", err)
			}
			b.keys = append(b.keys, key)
		}
	}
	return nil
}

// unexpiredChainFor is pair for a certificate that is still of use.
func (b *bundle) unexpiredChainFor(name string, now time.Time) ([]*x509.Certificate, crypto.Signer, error) {
	chain, key, err := b.chainFor(name)
	if err == nil && now.After(chain[0].NotAfter) {
		return nil, nil, fmt.Errorf("the certificate has expired on %s", chain[0].NotAfter.Format(time.DateOnly))
	}
	return chain, key, err
}

// chainFor returns the chain for a name, from its leaf upwards and without the root, and the leaf's key.
func (b *bundle) chainFor(name string) (chain []*x509.Certificate, key crypto.Signer, err error) {
	if len(b.certs) == 0 {
		return nil, nil, errors.New("there is no certificate in it")
	}
	if len(b.keys) == 0 {
		return nil, nil, errors.New("there is no private key in it: append that, or name its secret in the route with ,key=SECRET")
	}

	var leaf *x509.Certificate
	err = errors.New("the key does not belong to the certificate")
	for _, c := range b.certs {
		switch i := slices.IndexFunc(b.keys, func(k crypto.Signer) bool { return isKeyOf(k, c) }); {
		case i < 0:
		case c.VerifyHostname(name) != nil:
			err = fmt.Errorf("the certificate is for %s, which does not cover %s", namesOf(c), name)
		case leaf == nil || c.NotAfter.After(leaf.NotAfter):
			leaf, key = c, b.keys[i]
		}
	}
	if leaf == nil {
		return nil, nil, err
	}
	if isWeak(key) {
		return nil, nil, errors.New("its key is too short for browsers, which want 2048 bits of RSA or 256 of EC")
	}

	for chain = append(chain, leaf); len(chain) < maxChain; {
		i := slices.IndexFunc(b.certs, func(c *x509.Certificate) bool {
			return issues(c, chain[len(chain)-1]) && !issues(c, c) && !slices.ContainsFunc(chain, c.Equal)
		})
		if i < 0 {
			break
		}
		chain = append(chain, b.certs[i])
	}
	return chain, key, nil
}

func issues(parent, child *x509.Certificate) bool {
	return bytes.Equal(parent.RawSubject, child.RawIssuer) &&
		(len(parent.SubjectKeyId) == 0 || len(child.AuthorityKeyId) == 0 || bytes.Equal(parent.SubjectKeyId, child.AuthorityKeyId))
}

func isWeak(key crypto.Signer) bool {
	switch k := key.(type) {
	case *rsa.PrivateKey:
		return k.N.BitLen() < 2048
	case *ecdsa.PrivateKey:
		return k.Params().BitSize < 256
	}
	return false
}

func namesOf(c *x509.Certificate) string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}

	switch {
	case len(names) == 0:
		return "no name (browsers read only its subjectAltName)"
	case len(names) > 3:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), len(names)-3)
	}
	return strings.Join(names, ", ")
}
