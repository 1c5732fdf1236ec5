package cluster

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
)

const oneYear = 365 * 24 * time.Hour

// dated is a host with a clock of its own.
type dated struct {
	*host
	ahead *clock
}

// datedHosts returns the managers a and b and the worker w. The first is the only voter.
func datedHosts(t *testing.T) []dated {
	t.Helper()
	clocks := []*clock{{}, {}, {}}
	earliest := func(cfg *Config) { cfg.Earliest = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) }

	a, b := newHost(t, "a", clocks[0].use, earliest), newHost(t, "b", clocks[1].use, earliest)
	a.init(t)
	b.join(t, a)
	return []dated{{a, clocks[0]}, {b, clocks[1]}, {newWorker(t, "w", a, clocks[2].use, earliest), clocks[2]}}
}

// wrongClocks lists the hosts whose clocks the status calls wrong for sure, or in dispute.
func (h *host) wrongClocks() string {
	var all []string
	for _, f := range h.View.Status().Clocks {
		if f.Kind != "stepped" { // that depends on this machine's time service
			all = append(all, f.Hosts...)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// passesDates reports whether a member that checks dates, as those of protocol 3 do, would accept h's certificate.
func (h *host) passesDates(verifier *host) bool {
	roots := x509.NewCertPool()
	for _, root := range verifier.Peers.Credentials().Roots {
		roots.AddCert(root)
	}
	_, err := h.Peers.Credentials().Cert.Leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: verifier.cfg.Now()})
	return err == nil
}

func awaitWhole(t *testing.T, all []dated) {
	t.Helper()
	for _, h := range all {
		eventually(t, h.cfg.Name+" sees all, and a leader", func() bool { return h.alive() == "a b w" && h.LocalStore.HasLeader() })
		put(t, h.host, "x", h.cfg.Name)
	}
}

// TestWrongClock boots hosts with a wrong clock, replaces the CA meanwhile, and then corrects the clock under the running daemons.
func TestWrongClock(t *testing.T) {
	for _, c := range []struct {
		hosts string
		ahead time.Duration
		named string
	}{
		{"a", 100 * 24 * time.Hour, "a"}, {"a", -29 * oneYear, "a"}, {"b", 20 * oneYear, "b"}, {"w", 70 * 24 * time.Hour, "w"},
		{"w", -29 * oneYear, "w"}, {"a b w", -29 * oneYear, "a b w"}, {"a b w", 20 * oneYear, ""},
	} {
		t.Run(fmt.Sprint(c.hosts, " ", c.ahead), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				all := datedHosts(t)
				a, w := all[0], all[2]
				for _, h := range all {
					if strings.Contains(c.hosts, h.cfg.Name) {
						h.ahead.Store(int64(c.ahead))
						h.reopen(t)
					}
				}

				awaitWhole(t, all)
				for _, h := range all {
					eventually(t, h.cfg.Name+" names the wrong clocks", func() bool { return h.wrongClocks() == c.named })
				}
				if err := a.Trust.RotateAuthority(t.Context()); err != nil {
					t.Fatal(err)
				}
				settled(t, a.host)

				pass(time.Minute)
				before := w.Peers.Credentials()
				if pass(5 * time.Second); w.Peers.Credentials() != before {
					t.Error("the worker asks for one certificate after another")
				}

				for _, h := range all {
					h.ahead.Store(0)
				}
				pass(time.Minute)
				for _, h := range all {
					if wrong := h.wrongClocks(); wrong != "" || !h.passesDates(a.host) || !a.passesDates(h.host) {
						t.Errorf("a minute later %s calls %q wrong, and has a certificate until %v", h.cfg.Name, wrong, h.Peers.Credentials().Cert.Leaf.NotAfter)
					}
					h.reopen(t)
				}
				awaitWhole(t, all)
			})
		})
	}
}

func TestTokensAndWrongClocks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var managers, joiners clock
		a := newHost(t, "a", managers.use)
		managers.Store(int64(-29 * oneYear))
		a.init(t)
		token := func() string {
			text, _, err := a.Trust.Token(t.Context(), Worker, false)
			if err != nil {
				t.Fatal(err)
			}
			return text
		}
		join := func(name, token string) error {
			h := newHost(t, name, joiners.use)
			return h.Membership.Join(t.Context(), h.options(token, a))
		}

		joiners.Store(int64(5 * oneYear))
		if err := join("v", token()); err != nil {
			t.Fatalf("a manager decades behind, and a host years ahead: %v", err)
		}

		managers.Store(int64(5 * oneYear))
		future := token()
		managers.Store(0)
		if err := join("w", future); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "a clock is wrong or has been") {
			t.Errorf("a token that would last five years: %v", err)
		}
		if err := join("x", token()); err != nil {
			t.Errorf("the next token: %v", err)
		}
	})
}

func TestAuthorityRenewsItself(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := datedHosts(t)
		a, b, w := all[0], all[1], all[2]
		first := a.Peers.Credentials().CA
		b.close(t)

		for _, years := range []time.Duration{9*oneYear + oneYear/2, 11 * oneYear} {
			for _, h := range all {
				h.ahead.Store(int64(years))
			}
			pass(time.Minute)
			if !a.passesDates(w.host) || !w.passesDates(a.host) {
				t.Fatalf("after %v the CA lasts until %v", years, w.Peers.Credentials().CA.NotAfter)
			}
		}

		b.open(t)
		awaitWhole(t, all)
		eventually(t, "the manager that was off has the new certificate", func() bool { return a.passesDates(b.host) && b.passesDates(a.host) })
		if ca := b.Peers.Credentials().CA; ca.Equal(first) || first.CheckSignatureFrom(ca) != nil {
			t.Error("want a new certificate for the same key")
		}
	})
}
