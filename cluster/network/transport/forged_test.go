package transport

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/identity"
)

// forged returns a certificate for one key in another node's name. Every member has the CA's key and could make one.
func forged(t *testing.T, ca *identity.Authority, id string) *identity.Credentials {
	t.Helper()
	b, err := json.Marshal(ca)
	if err != nil {
		t.Fatal(err)
	}

	var secret struct{ Key []byte }
	if err := json.Unmarshal(b, &secret); err != nil {
		t.Fatal(err)
	}

	signer, err := x509.ParsePKCS8PrivateKey(secret.Key)
	if err != nil {
		t.Fatal(err)
	}

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: id}, DNSNames: []string{id},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, ca.Cert, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}

	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}

	return &identity.Credentials{
		ID: id, CA: ca.Cert, Roots: []*x509.Certificate{ca.Cert},
		Cert: tls.Certificate{Certificate: [][]byte{der, ca.Cert.Raw}, PrivateKey: key, Leaf: leaf},
	}
}

// TestForgedIdentity: the authority's key does not make anybody another node, neither as caller nor as called.
func TestForgedIdentity(t *testing.T) {
	ca, peers, epoch := authority(t), book{}, fence.Fence{Cluster: "c", Epoch: "1.a"}
	_, victim := member(t, ca, epoch, peers)
	b, bID := member(t, ca, epoch, peers)
	thief, thiefID := member(t, ca, epoch, peers)
	delete(peers, thiefID) // it was removed
	thief.SetCredentials(forged(t, ca, victim))

	for _, p := range []Protocol{RPC, Raft, Gossip, Rejoin, Renew} {
		if _, err := thief.Dial(t.Context(), bID, p); err == nil {
			t.Errorf("%s: taken for the node in whose name the certificate is", p)
		}
	}

	if n := b.count(); n != 0 {
		t.Errorf("%d connections", n)
	}

	for _, p := range []Protocol{RPC, Renew} {
		_, err := b.DialAddr(t.Context(), victim, thief.Addr().String(), p)
		if err == nil || !strings.Contains(err.Error(), "the key is that of node") {
			t.Errorf("%s to a forger: %v", p, err)
		}
	}
}

// TestRenewProtocol: with no authority in common, two members know each other by their keys, and say one thing only.
func TestRenewProtocol(t *testing.T) {
	peers, epoch := book{}, fence.Fence{Cluster: "c", Epoch: "1.a"}
	b, bID := member(t, authority(t), epoch, peers)
	slept, sleptID := member(t, authority(t), epoch, peers)
	untrusted := make(chan string, 4)
	slept.cfg.Untrusted = func(node string) { untrusted <- node }
	if _, err := slept.Dial(t.Context(), bID, RPC); err == nil {
		t.Error("another authority's certificate is accepted")
	}

	if got := <-untrusted; got != bID {
		t.Errorf("untrusted: %q", got)
	}

	if _, err := slept.Dial(t.Context(), bID, Renew); err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{"the greeting after the failed handshake", "the renewal"} {
		in, err := b.Listener(Renew).Accept()
		if err != nil {
			t.Fatal(err)
		}
		if peer := in.(*Conn).Peer; peer != sleptID {
			t.Errorf("%s: peer %s, want %s", what, peer, sleptID)
		}
	}

	delete(peers, sleptID)
	if _, err := slept.Dial(t.Context(), bID, Renew); err == nil || !strings.Contains(err.Error(), "not a member") {
		t.Errorf("a removed node: %v", err)
	}

	stranger, _ := member(t, authority(t), fence.Fence{Cluster: "d", Epoch: "1.a"}, peers)
	if _, err := stranger.Dial(t.Context(), bID, Renew); err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Errorf("another cluster's node: %v", err)
	}

	if _, err := b.DialAddr(t.Context(), sleptID, b.Addr().String(), Renew); err == nil {
		t.Error("any key is taken for that of the node that was meant")
	}
}

// TestClock: no date keeps two members apart, nor a host from joining.
func TestClock(t *testing.T) {
	ca, err := identity.NewAuthority("test", time.Unix(0, 0)) // it ended in 1980
	if err != nil {
		t.Fatal(err)
	}

	peers, epoch := book{}, fence.Fence{Cluster: "c", Epoch: "1.a"}
	a, _ := member(t, ca, epoch, peers)
	b, bID := member(t, ca, epoch, peers)
	go b.Listener(RPC).Accept()
	if _, err := a.Dial(t.Context(), bID, RPC); err != nil {
		t.Error(err)
	}

	c, err := DialJoin(t.Context(), Kernel{}, b.Addr().String(), identity.Digest(ca.Cert))
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}
