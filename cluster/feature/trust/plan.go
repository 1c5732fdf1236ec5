package trust

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// The gossip key and the CA are each replaced in three steps, so that traffic is never interrupted: all members accept
// the new one, then all use it, and then the old one is dropped. Starting a rotation takes the first step, and this
// file plans the other two. The type secrets holds the keys and CAs as read from the store.

// status holds digests of the keys and certificates that a member uses.
type status struct {
	Keys   []string `json:"keys"`   // gossip keys, primary first
	Roots  []string `json:"roots"`  // trusted CAs
	Issuer string   `json:"issuer"` // of its certificate
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

func digests(bs [][]byte) []string {
	var out []string
	for _, b := range bs {
		out = append(out, digest(b))
	}
	return out
}

// rotating reports whether a rotation is in progress. s.fresh is the digest of a new gossip key, and s.next is a new CA
// that does not sign yet. A second trusted root remains until the old CA is dropped.
func (s secrets) rotating() bool { return s.fresh != "" || s.next != nil || len(s.roots.Roots) > 1 }

// step is one step of a rotation: what to write, and the test that every live member must pass first.
type step struct {
	what  string
	cond  []store.Cond // fails the write if the keys or CAs have changed since they were read
	put   map[string]any
	del   []store.Op
	ready func(status) bool
}

// plan returns the next step of the gossip key rotation and of the CA rotation, where one is in progress.
func (s secrets) plan() []step {
	var out []step
	all := digests(s.keys)
	haveKeys := func(t status) bool { return slices.Equal(t.Keys, all) }
	i := slices.Index(all, s.fresh)
	switch {
	case s.fresh == "" || i < 0: // no gossip key is being introduced
	case i > 0: // only the first key encrypts, so move the new key to the front
		rest := slices.Delete(slices.Clone(s.keys), i, i+1)
		out = append(out, step{
			what:  "encrypt with the new gossip key",
			cond:  s.gossip,
			ready: haveKeys,
			put:   map[string]any{keyspace.GossipKeys: append([][]byte{s.keys[i]}, rest...)},
		})
	default:
		out = append(out, step{
			what:  "drop the old gossip key",
			cond:  s.gossip,
			ready: haveKeys,
			put:   map[string]any{keyspace.GossipKeys: s.keys[:1]},
			del:   []store.Op{{Key: keyspace.NextGossipKey, Delete: true}},
		})
	}

	switch ca := digest(s.ca.Cert.Raw); {
	case s.next != nil:
		next := digest(s.next.Cert.Raw)
		out = append(out, step{
			what:  "sign with the new authority",
			cond:  s.authority,
			put:   map[string]any{keyspace.CA: s.next, keyspace.Roots: s.roots.after(s.roots.Roots)},
			del:   []store.Op{{Key: keyspace.NextCA, Delete: true}},
			ready: func(t status) bool { return slices.Contains(t.Roots, next) },
		})
	case len(s.roots.Roots) > 1:
		out = append(out, step{
			what:  "drop the old authority",
			cond:  s.authority,
			put:   map[string]any{keyspace.Roots: s.roots.after([][]byte{s.ca.Cert.Raw})},
			ready: func(t status) bool { return t.Issuer == ca },
		})
	}
	return out
}

// after returns the next version of the list of trusted CAs, with the certificates in next.
func (r Roots) after(next [][]byte) Roots { return Roots{Generation: r.Generation + 1, Roots: next} }
