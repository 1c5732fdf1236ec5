package e2e

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/pebble"
	"github.com/minictl/minictl/testing/tier"
)

// TestHTTPSLeaderDies kills the leader's daemon in the middle of an issuance, and the next leader's in the middle of the renewal.
func TestHTTPSLeaderDies(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newSite(t, time.Minute)
	h1 := s.add()
	line := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	s.add().MustMinictl(line...)
	s.add().MustMinictl(line...)
	awaitPrinted(s.l, h1, "node ls", `(?s)(voter.*){3}`)

	s.ca.Point(shopName, h1.Addr())
	s.create(h1, "web", "--replicas 3 --route "+shopName+":8000")

	// The leader stays dead until the others serve a new certificate.
	var leaf *x509.Certificate
	killDuring := func(held <-chan struct{}) {
		select {
		case <-held:
		case <-time.After(patient):
			t.Fatalf("the CA is not asked:\n%s", h1.MustMinictl("route", "ls"))
		}

		leader := s.leader()
		leader.KillDaemon()
		others := slices.DeleteFunc(slices.Clone(s.hosts), func(h *lab.Host) bool { return h == leader })
		s.l.Eventually(patient, func() error {
			now := s.certificate(others...)
			if now.Equal(leaf) {
				return errf("not renewed:\n%s", others[0].MustMinictl("route", "ls"))
			}
			leaf = now
			return nil
		})

		leader.RestartDaemon()
	}

	held := s.ca.Hold(pebble.Finalize)
	s.useCA(h1)
	killDuring(held)

	held = s.ca.Hold(pebble.Challenge)
	s.certificate(s.hosts...)
	killDuring(held)
	s.certificate(s.hosts...)
}

func (s *site) leader() (leader *lab.Host) {
	s.l.Eventually(soon, func() error {
		for _, leader = range s.hosts {
			if nodeIs(leader, leader, "Leader") == nil {
				return nil
			}
		}
		return errf("nobody leads")
	})
	return leader
}

// TestHTTPSExternalStore searches etcd's files for keys of all three issuers, and the disk of a worker that was never to get any.
func TestHTTPSExternalStore(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newSite(t, ninetyDays)
	etcd := serve(t, s.l, "etcd")
	h, worker := s.add("--cluster-store="+etcd.url()), s.add()
	awaitPrinted(s.l, h, "node ls", `host1 +Ready`)
	joinWorker(t, h, worker)

	s.ca.Point(shopName, h.Addr())
	s.useCA(h)
	own := s.ownCertificate(h, "own.example.com")
	s.roots.AppendCertsFromPEM(append(own.root, h.MustMinictl("route", "ca")...))
	s.create(h, "web", "--constraint node.role==worker --route "+shopName+":8000 --route shop.internal:8000 "+
		"--route own.example.com:8000,cert=own-cert,key=own-key")

	// The store has other keys by design. A P-256 key ends with its public half, which tells these three from those.
	texts := map[string][]byte{"the certificate": pemLine(pem.EncodeToMemory(&pem.Block{Bytes: s.certificate(h).Raw}))}
	for _, name := range []string{shopName, "shop.internal", "own.example.com"} {
		info := s.await(h.Addr(), "https://"+name, http.StatusOK).TLS.PeerCertificates[0].RawSubjectPublicKeyInfo
		texts[name+"'s key in DER"] = append([]byte{0xa1, 0x44}, info[len(info)-68:]...)
		texts[name+"'s key in PEM"] = append(base64.StdEncoding.AppendEncode(nil, info[len(info)-42:]), "\n-----END PRIVATE"...)
	}

	key, _ := pem.Decode(own.key)
	if !bytes.Contains(own.key, texts["own.example.com's key in PEM"]) || !bytes.Contains(key.Bytes, texts["own.example.com's key in DER"]) {
		t.Fatal("the search would not find a key")
	}

	s.awaitClosed(worker)
	if got := found(t, worker, worker.Running().Output(), texts); len(got) > 0 {
		t.Errorf("the worker has %q", got)
	}

	var all []byte
	s.must(filepath.WalkDir(filepath.Join(etcd.Dir(), "keys"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "db" {
			all, err = os.ReadFile(path)
		}
		return err
	}))
	for name, text := range texts {
		if got, want := holds(all, text, 2), name == "the certificate"; got != want {
			t.Errorf("%s is in etcd: %t, want %t", name, got, want)
		}
	}
}
