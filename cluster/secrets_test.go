package cluster

import (
	"os"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
)

func seal(t *testing.T, h *host, text string) []byte {
	t.Helper()
	sealed, err := h.Secrets.Seal([]byte(text))
	if err != nil {
		t.Fatalf("%s seals: %v", h.cfg.Name, err)
	}
	return sealed
}

func opens(t *testing.T, h *host, sealed []byte, want string) {
	t.Helper()
	if got, err := h.Secrets.Open(sealed); err != nil || string(got) != want {
		t.Errorf("%s opens %q, %v; want %q", h.cfg.Name, got, err, want)
	}
}

// forgetful is a host that was away when the others made the keys.
func forgetful(t *testing.T, h *host) {
	t.Helper()
	if err := h.keyring.Forget(); err != nil {
		t.Fatal(err)
	}
}

// TestSecretsOfAllMembers: two hosts make the first secret at once, and each opens both; so do one that joins, and one that
// has missed the keys. The Store has none of them.
func TestSecretsOfAllMembers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		sealed := make(chan []byte, 2)
		for _, h := range []*host{a, b} {
			go func() { sealed <- seal(t, h, "first") }()
		}

		one, two := <-sealed, <-sealed
		c := newHost(t, "c")
		c.join(t, a)
		forgetful(t, b)

		for _, h := range []*host{a, b, c} {
			opens(t, h, one, "first")
			opens(t, h, two, "first")
		}

		pairs, _, err := a.LocalStore.Store().Range(t.Context(), "", true)
		if err != nil {
			t.Fatal(err)
		}

		for _, p := range pairs {
			for _, k := range a.keyring.Keys() {
				if strings.Contains(string(p.Value), string(k)) {
					t.Errorf("%s has the key", p.Key)
				}
			}
		}

		// A removed host knows the key, so later secrets get a new one.
		if err := a.Membership.Remove(t.Context(), "c", true); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b has heard of it", func() bool { return len(b.View.Members()) == 2 })
		later := seal(t, a, "later")
		opens(t, b, later, "later")
		opens(t, b, one, "first")
		if _, err := c.Secrets.Open(later); !errdefs.IsUnavailable(err) {
			t.Errorf("a removed host opens it: %v", err)
		}

		if err := c.Membership.Leave(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(c.local.Dir().Keyring()); !os.IsNotExist(err) {
			t.Errorf("the keys outlive the membership: %v", err)
		}
	})
}

// TestMissedKeyIsFetched: a host that was away when the key was made has it soon after, not when it is needed.
func TestMissedKeyIsFetched(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		sealed := seal(t, a, "x")
		b.close(t)
		if err := os.Remove(b.local.Dir().Keyring()); err != nil {
			t.Fatal(err)
		}
		b.open(t)
		id, err := keyring.KeyOf(sealed)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "b has the key", func() bool { _, ok := b.keyring.Key(id); return ok })
	})
}

// TestSecretsOutliveTheCluster: after a recovery, and on another machine from a backup.
func TestSecretsOutliveTheCluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := estranged(t)
		ofA := seal(t, a, "a")
		backup := backedUp(t, a)
		b.open(t)
		ofB := seal(t, b, "b")
		agree(t, a, b)
		for _, h := range []*host{a, b} {
			opens(t, h, ofA, "a")
			opens(t, h, ofB, "b")
		}

		fresh := newHost(t, "fresh")
		if err := fresh.Recovery.Restore(t.Context(), backup, InitOptions{Advertise: fresh.addr, MTU: 1400}); err != nil {
			t.Fatal(err)
		}
		opens(t, fresh, ofA, "a")
	})
}
