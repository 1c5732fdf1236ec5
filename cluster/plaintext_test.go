package cluster

import (
	"net/netip"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/store/journal/journaltest"
)

// publicPath returns a host's addresses with a data path on the internet.
func publicPath(h *host, last byte) InitOptions {
	return InitOptions{Advertise: h.addr, DataPath: netip.AddrFrom4([4]byte{203, 0, 113, last})}
}

func joinWithPublicPath(t *testing.T, h, via *host, last byte) error {
	t.Helper()
	options := h.options(via.token(t), via)
	options.InitOptions = publicPath(h, last)
	return h.Membership.Join(t.Context(), options)
}

func TestInitEncryptsAtPublicAddress(t *testing.T) {
	for name, c := range map[string]struct {
		isPublic               bool
		encrypt                *bool
		encrypted, privateOnly bool
	}{
		"private":           {privateOnly: true},
		"private, allowed":  {encrypt: new(false)},
		"private, on order": {encrypt: new(true), encrypted: true},
		"public":            {isPublic: true, encrypted: true},
		"public, allowed":   {isPublic: true, encrypt: new(false)},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				withTunnels(t)
				a := newHost(t, "a")
				options := InitOptions{Advertise: a.addr}
				if c.isPublic {
					options = publicPath(a, 1)
				}
				options.Encrypt = c.encrypt
				must(t, a.Membership.Init(t.Context(), options))

				for _, when := range []string{"at once", "later"} {
					if keys := a.Encryption.Keys(); keys.Encrypted != c.encrypted || keys.PrivateOnly != c.privateOnly {
						t.Errorf("%s: encrypted %v, private only %v", when, keys.Encrypted, keys.PrivateOnly)
					}
					pass(3 * time.Second)
				}
			})
		})
	}
}

func TestPublicAddressNeedsEncryptionOrConsent(t *testing.T) {
	for cure, on := range map[string]bool{"--encrypt\n": true, "--encrypt=false": false} {
		bubble(t, func(t *testing.T) {
			withTunnels(t)
			a, b := pair(t)
			c := newHost(t, "c")
			wantError(t, joinWithPublicPath(t, c, a, 3), "minictl cluster update "+cure)
			wantError(t, b.Membership.Advertise(t.Context(), publicPath(b, 2)), "plain text to b at 203.0.113.2")

			b.close(t)
			if b.openOnly(t); !b.Encryption.Keys().PrivateOnly {
				t.Error("a host that boots with a public address would send in clear")
			}
			b.reopen(t)

			eventually(t, "the cure is stored", func() bool { return encrypt(t, a, on) == nil })
			within(t, time.Minute, "b follows", func() bool { return !b.Encryption.Keys().PrivateOnly })
			must(t, joinWithPublicPath(t, c, a, 3))
			must(t, b.Membership.Advertise(t.Context(), publicPath(b, 2)))
		})
	}
}

// The port of WireGuard is closed in a cluster whose upgrade has begun the switch.
func TestUnfinishedSwitchKeepsItsPathsAndTakesNoHost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		withTunnels(t)
		a, b := newHost(t, "a"), newHost(t, "b")
		a.init(t)
		must(t, encrypt(t, a, false))
		must(t, joinWithPublicPath(t, b, a, 2))
		tunnels.block(b, true)
		put(t, a, keyspace.Encryption, `{"phase":"preparing"}`)

		pass(time.Minute)
		for _, h := range []*host{a, b} {
			if keys := h.Encryption.Keys(); keys.Encrypted || keys.PrivateOnly {
				t.Errorf("%s has closed its plain path", h.cfg.Name)
			}
		}
		c := newHost(t, "c")
		wantError(t, c.Membership.Join(t.Context(), c.options(a.token(t), a)), "to b at 203.0.113.2.\nThe switch to encryption is under way")
		must(t, b.Membership.Advertise(t.Context(), publicPath(b, 4)))

		tunnels.block(b, false)
		allEncrypt(t, a, b)
	})
}

func TestRestoreAtPublicAddress(t *testing.T) {
	for _, on := range []bool{true, false} {
		bubble(t, func(t *testing.T) {
			withTunnels(t)
			lost := newHost(t, "a")
			lost.init(t)
			w := newWorker(t, "w", lost)
			saved := backedUp(t, lost)
			lost.close(t)
			pass(15 * time.Second)

			a := newHost(t, "a")
			options := publicPath(a, 1)
			wantError(t, a.Recovery.Restore(t.Context(), saved, options), "Add --encrypt")
			options.Encrypt = &on
			must(t, a.Recovery.Restore(t.Context(), saved, options))
			must(t, a.Recovery.Accept(t.Context(), "w"))
			pass(15 * time.Second)
			must(t, w.Recovery.Rejoin(t.Context(), ""))

			pass(10 * time.Second)
			for _, h := range []*host{a, w} {
				if keys := h.Encryption.Keys(); keys.Encrypted != on || keys.Ready != on || keys.PrivateOnly {
					t.Errorf("--encrypt=%v: %s is encrypted %v, ready %v, private only %v",
						on, h.cfg.Name, keys.Encrypted, keys.Ready, keys.PrivateOnly)
				}
			}
		})
	}
}

func TestExternalStoreAtPublicAddress(t *testing.T) {
	publicHost := func(t *testing.T, r *journaltest.Remote) *host {
		t.Helper()
		h := externalHost(t, "public", r)
		h.cfg.External.Advertise = func() (InitOptions, error) { return publicPath(h, 1), nil }
		h.open(t)
		return h
	}

	bubble(t, func(t *testing.T) {
		withTunnels(t)
		first := publicHost(t, &journaltest.Remote{})
		eventually(t, "the first host encrypts", func() bool { return first.Encryption.Phase(t.Context()) == encryption.On })

		a, b, r := externalPair(t)
		late := publicHost(t, r)
		if pass(5 * time.Second); late.View.Clustered() {
			t.Fatal("a public host has joined an unencrypted cluster")
		}
		must(t, encrypt(t, a, true))
		allEncrypt(t, a, b, late)
	})
}
