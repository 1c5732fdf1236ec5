package proxy

import (
	"crypto/tls"
	"log"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// certificate is a TLS certificate that is parsed on first use.
type certificate struct {
	wire.Certificate
	parsed func() *tls.Certificate // returns nil if the chain or key is invalid
}

func newCertificate(host string, pem wire.Certificate, errorLog *log.Logger) *certificate {
	parse := func() *tls.Certificate {
		pair, err := tls.X509KeyPair(pem.Chain, pem.Key)
		if err != nil {
			errorLog.Printf("the certificate of %s is unusable: %v", host, err)
			return nil
		}
		pair.Leaf = nil // a handshake does not need the parsed leaf
		return &pair
	}
	return &certificate{Certificate: pem, parsed: sync.OnceValue(parse)}
}

// certificateFor returns a host name's own certificate, or else a wildcard certificate that covers the name, or nil.
func (t *table) certificateFor(name string) *tls.Certificate {
	if c := t.certificates[name]; c != nil && c.parsed() != nil {
		return c.parsed()
	}
	if c := t.certificates[wildcardOf(name)]; c != nil {
		return c.parsed()
	}
	return nil
}

// certificateForHello selects the certificate for a TLS handshake. If the result is nil, crypto/tls sends the alert
// "unrecognized name".
func (t *table) certificateForHello(hello *tls.ClientHelloInfo) *tls.Certificate {
	if hello.ServerName != "" {
		return t.certificateFor(normalizeHost(hello.ServerName))
	}

	// A client that connects to an IP address sends no server name, so use the connection's local address.
	if cert := t.certificateFor(addrOf(hello.Conn.LocalAddr()).String()); cert != nil {
		return cert
	}
	// Behind NAT, the local address is not the address that the client dialed.
	return t.certificateFor(t.defaultIP)
}

// acmeResponse returns the response body for an ACME HTTP-01 challenge. It returns "" if the request is not a challenge
// that the proxy should answer.
func (t *table) acmeResponse(host, path string) string {
	const (
		base64url   = letters + digits + "-_"
		minTokenLen = 22 // RFC 8555 requires at least 128 bits
		maxTokenLen = 128
	)

	token, ok := strings.CutPrefix(path, "/.well-known/acme-challenge/")
	if !ok {
		return ""
	}
	isValidToken := len(token) >= minTokenLen && len(token) <= maxTokenLen && consistsOf(token, base64url)
	usesACME := slices.ContainsFunc(t.routesByHost[host], func(r *route) bool { return r.ACME })
	if !isValidToken || !usesACME || t.Thumbprint == "" {
		return ""
	}
	return token + "." + t.Thumbprint
}
