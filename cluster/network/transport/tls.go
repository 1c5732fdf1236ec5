package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/node"
)

// ErrForeign means that the server's CA is not the one that the join token names.
var ErrForeign = errors.New("another cluster")

// ErrWorker means that the server is a worker, which must not see a join token.
var ErrWorker = errors.New("it is a worker")

// serverConfig asks for a client certificate unless the caller offers nothing but joining. Each handshake gets a
// configuration with one protocol only, so that the decision about the certificate and the protocol negotiated cannot
// differ.
func (t *Transport) serverConfig() *tls.Config {
	cred := t.cred.Load()
	base := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{cred.Cert},
		SessionTicketsDisabled: true, // connections are long-lived, and resumption would skip the certificate check
	}

	base.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		for _, name := range hello.SupportedProtos {
			p := t.protocolOf(name)
			if _, known := t.listeners[p]; !known {
				continue
			}

			c := base.Clone()
			c.GetConfigForClient = nil
			c.NextProtos = []string{name}
			switch p {
			case Join, RefusedJoin: // a joining host has no certificate yet; its token authenticates it later
			case Rejoin, Renew, Link: // these must work for a member whose certificate is from another CA
				c.ClientAuth = tls.RequireAnyClientCert // authenticated by its key alone
			default:
				c.ClientAuth = tls.RequireAnyClientCert
				c.VerifyConnection = func(s tls.ConnectionState) error {
					return cmp.Or(checkIssuer(s, cred, x509.ExtKeyUsageClientAuth, ""), checkKey(s, s.PeerCertificates[0].Subject.CommonName))
				}
			}
			return c, nil
		}

		if len(hello.SupportedProtos) == 0 {
			return nil, errors.New("no protocol named")
		}

		c := base.Clone()
		c.GetConfigForClient = nil
		c.NextProtos = []string{string(RPC)} // matches none of the client's, which gets a no_application_protocol alert
		return c, nil
	}
	return base
}

func (t *Transport) clientConfig(id string, p Protocol) *tls.Config {
	cred := t.cred.Load()
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{cred.Cert},
		ServerName:   id,
		NextProtos:   []string{string(p)},
		// The usual verification checks dates, and would lock out a host with a wrong clock. VerifyConnection takes
		// its place.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if p.byKey() { // the ID is a hash of the key, so that authenticates the server without a common CA
				return checkKey(s, id)
			}
			return cmp.Or(checkIssuer(s, cred, x509.ExtKeyUsageServerAuth, id), checkKey(s, id))
		},
	}
}

// checkIssuer verifies that the peer's certificate is from a CA that cred trusts.
func checkIssuer(s tls.ConnectionState, cred *identity.Credentials, usage x509.ExtKeyUsage, id string) error {
	if err := identity.Verify(s.PeerCertificates[0], cred.Roots, usage, id); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
	}
	return nil
}

// checkKey verifies that the peer's key belongs to node id. The name in its certificate is not enough, because every
// manager, including removed and demoted ones, has had the CA's key.
func checkKey(s tls.ConnectionState, id string) error {
	got, err := identity.IDOf(s.PeerCertificates[0].PublicKey)
	if err != nil {
		return err
	}
	if got != id {
		return fmt.Errorf("the key is that of node %s, not of node %s: %w", got, id, errdefs.ErrPermissionDenied)
	}
	return nil
}

// joinDialTimeout outlasts two lost SYNs, and lets a join to a host that drops packets fail within five seconds.
const joinDialTimeout = 3500 * time.Millisecond

// DialJoin connects a joining host to the member at addr. The member needs a manager's certificate from the CA
// with the given digest; see identity.Token. Another CA is ErrForeign, and a worker ErrWorker.
func DialJoin(ctx context.Context, w Network, addr string, digest [32]byte) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	dial, stop := context.WithTimeout(ctx, joinDialTimeout)
	defer stop()

	conn, err := w.Dial(dial, netip.Addr{}, addr)
	if err != nil { // which names the address
		return nil, fmt.Errorf("%w: %w", err, errdefs.ErrUnavailable)
	}

	tc := tls.Client(conn, &tls.Config{
		MinVersion: tls.VersionTLS13,
		NextProtos: []string{joinName(node.Protocol)},
		// The usual verification needs a root and a name, and there is only a digest to go by: VerifyConnection does it.
		InsecureSkipVerify: true,
		VerifyConnection:   func(cs tls.ConnectionState) error { return verifyDigest(cs.PeerCertificates, digest) },
	})
	if err := tc.HandshakeContext(ctx); err != nil {
		conn.Close()
		if isUnknownProtocol(err) {
			err = ErrOtherRelease
		}
		return nil, fmt.Errorf("dial %s: %w: %w", addr, err, errdefs.ErrUnavailable)
	}
	return tc, nil
}

// ErrHung means that a host accepts connections but its daemon does not answer.
var ErrHung = errors.New("the host takes connections, and its daemon does not answer")

// Probe checks whether a daemon answers at addr, without authenticating. It returns nil, ErrHung or the dial error.
// The host has toConnect to accept the connection, and its daemon then toAnswer.
func Probe(ctx context.Context, w Network, from netip.Addr, addr string, toConnect, toAnswer time.Duration) error {
	dial, cancel := context.WithTimeout(ctx, toConnect)
	defer cancel()
	conn, err := w.Dial(dial, from, addr)
	if err != nil {
		return err
	}
	defer conn.Close()

	answer, cancel := context.WithTimeout(ctx, toAnswer)
	defer cancel()
	defer context.AfterFunc(answer, func() { conn.Close() })()

	// This is no TLS record, so a daemon hangs up at once. A handshake would load a host that all members probe because it is slow.
	if _, err := conn.Write(probeBytes(node.Protocol)); err == nil {
		_, _ = conn.Read(make([]byte, 1))
	}
	if answer.Err() != nil {
		return fmt.Errorf("%s: %w", addr, ErrHung)
	}
	return nil
}

// verifyDigest checks that chain holds the CA with that digest and a manager's leaf signed by it.
func verifyDigest(chain []*x509.Certificate, digest [32]byte) error {
	if len(chain) < 2 {
		return fmt.Errorf("it shows no authority: %w", ErrForeign)
	}
	i := slices.IndexFunc(chain[1:], func(c *x509.Certificate) bool { return identity.Digest(c) == digest })
	if i < 0 {
		return ErrForeign
	}
	if err := identity.Verify(chain[0], chain[1+i:2+i], x509.ExtKeyUsageServerAuth, ""); err != nil {
		return fmt.Errorf("its certificate is not good: %w", err)
	}
	if identity.IsWorker(chain[0]) {
		return ErrWorker
	}
	return nil
}
