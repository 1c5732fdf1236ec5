package certs

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/textfile"
)

// maxChainLength limits the number of certificates in a chain.
const maxChainLength = 10

// pemBlockPattern matches a PEM block, and captures its type and its body. It is more lenient than encoding/pem,
// because cat joins files without a line break and with their byte-order marks, and YAML indents them.
var pemBlockPattern = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)(-----END [A-Z0-9 ]+-----|\z)`)

// bundle collects the certificates and private keys of PEM files, in any order, and builds a chain from them.
type bundle struct {
	certs []*x509.Certificate
	keys  []crypto.Signer
}

// add parses a PEM file, and adds its certificates and keys. It ignores other blocks.
func (b *bundle) add(file []byte) error {
	// Convert the file to UTF-8. A failure is harmless: the comments between the blocks may be in any encoding.
	if text, err := textfile.Decode(file); err == nil {
		file = text
	}

	matches := pemBlockPattern.FindAllStringSubmatch(string(file), -1)
	if len(matches) == 0 {
		return errors.New("it is not in PEM, which has lines like -----BEGIN CERTIFICATE-----: " +
			"convert it with `openssl x509` or `openssl pkcs12`")
	}
	for _, match := range matches {
		if err := b.addBlock(match[1], match[2]); err != nil {
			return err
		}
	}
	return nil
}

func (b *bundle) addBlock(blockType, body string) error {
	// Remove escaped line breaks and all white space. Invalid base64 gives truncated DER, which fails to parse below.
	body = strings.NewReplacer(`\r`, "", `\n`, "").Replace(body)
	der, _ := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))

	switch {
	case blockType == "ENCRYPTED PRIVATE KEY" || strings.Contains(body, "4,ENCRYPTED"):
		return errors.New("its key is encrypted: remove the passphrase with `openssl pkey -in KEY -out PLAIN`")

	case blockType == "CERTIFICATE":
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("a certificate in it is damaged (%w)", err)
		}
		b.certs = append(b.certs, cert)

	case strings.HasSuffix(blockType, "PRIVATE KEY"):
		key, err := parseKey(der)
		if err != nil {
			return fmt.Errorf("its key cannot be read: %w", err)
		}
		b.keys = append(b.keys, key)
	}
	return nil
}

// unexpiredChainFor is like chainFor, but also fails if the leaf certificate has expired.
func (b *bundle) unexpiredChainFor(name string, now time.Time) ([]*x509.Certificate, crypto.Signer, error) {
	chain, key, err := b.chainFor(name)
	if err != nil {
		return nil, nil, err
	}
	if expiry := chain[0].NotAfter; now.After(expiry) {
		return nil, nil, fmt.Errorf("the certificate has expired on %s", expiry.Format(time.DateOnly))
	}
	return chain, key, nil
}

// chainFor returns the chain for a domain name, leaf first and without the root, and the leaf's private key.
func (b *bundle) chainFor(name string) ([]*x509.Certificate, crypto.Signer, error) {
	leaf, key, err := b.findLeaf(name)
	if err != nil {
		return nil, nil, err
	}
	if isWeakKey(key) {
		return nil, nil, errors.New("its key is too short for browsers, which want 2048 bits of RSA or 256 of EC")
	}

	chain := []*x509.Certificate{leaf}
	for len(chain) < maxChainLength {
		intermediate := b.findNextIntermediate(chain)
		if intermediate == nil {
			break
		}
		chain = append(chain, intermediate)
	}
	return chain, key, nil
}

// findLeaf returns a certificate that covers name, and its private key. Of several, it picks the last to expire.
func (b *bundle) findLeaf(name string) (leaf *x509.Certificate, key crypto.Signer, err error) {
	if len(b.certs) == 0 {
		return nil, nil, errors.New("there is no certificate in it")
	}
	if len(b.keys) == 0 {
		return nil, nil, errors.New("there is no private key in it: append that, or name its secret in the route with ,key=SECRET")
	}

	notFoundErr := errors.New("the key does not belong to the certificate")
	for _, cert := range b.certs {
		keyIndex := slices.IndexFunc(b.keys, func(k crypto.Signer) bool { return isKeyOf(k, cert) })
		if keyIndex < 0 {
			continue
		}
		if cert.VerifyHostname(name) != nil {
			notFoundErr = fmt.Errorf("the certificate is for %s, which does not cover %s", describeNames(cert), name)
			continue
		}
		if leaf == nil || cert.NotAfter.After(leaf.NotAfter) {
			leaf = cert
			key = b.keys[keyIndex]
		}
	}

	if leaf == nil {
		return nil, nil, notFoundErr
	}
	return leaf, key, nil
}

// findNextIntermediate returns the intermediate certificate that issued the last certificate of chain, or nil.
func (b *bundle) findNextIntermediate(chain []*x509.Certificate) *x509.Certificate {
	for _, cert := range b.certs {
		if !isIssuerOf(cert, chain[len(chain)-1]) {
			continue
		}
		isRoot := isIssuerOf(cert, cert)
		if !isRoot && !slices.ContainsFunc(chain, cert.Equal) {
			return cert
		}
	}
	return nil
}

// isIssuerOf reports whether child names parent as its issuer. It does not verify the signature.
func isIssuerOf(parent, child *x509.Certificate) bool {
	if !bytes.Equal(parent.RawSubject, child.RawIssuer) {
		return false
	}
	bothHaveKeyIDs := len(parent.SubjectKeyId) > 0 && len(child.AuthorityKeyId) > 0
	return !bothHaveKeyIDs || bytes.Equal(parent.SubjectKeyId, child.AuthorityKeyId)
}

// describeNames lists the first names and addresses that a certificate covers, for an error message.
func describeNames(cert *x509.Certificate) string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}

	const maxShown = 3
	switch {
	case len(names) == 0:
		return "no name (browsers read only its subjectAltName)"
	case len(names) > maxShown:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxShown], ", "), len(names)-maxShown)
	}
	return strings.Join(names, ", ")
}

// encodeChain returns the certificates in PEM.
func encodeChain(chain ...*x509.Certificate) []byte {
	var text []byte
	for _, cert := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return text
}
