package cluster

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// TestNewerFieldsSurvive: what a newer release has written into records that anybody may change outlives a change by this
// one, and does not keep this one from reading what it knows.
func TestNewerFieldsSurvive(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		id := b.View.Self().ID
		put(t, a, node.SpecKey(id), `{"labels":{"rack":"1"},"taints":["x"]}`)
		put(t, a, keyspace.Takeover, `{"epoch":"0.x","node":"gone","at":"2026-11-24T12:00:00Z","missing":["`+string(id)+`"],"witness":"w"}`)
		specs, err := node.Specs(t.Context(), a.LocalStore.Store())
		if err != nil || specs[id].Labels["rack"] != "1" {
			t.Fatalf("%v, %v", specs, err)
		}

		if err := node.PutSpec(t.Context(), b.LocalStore.Store(), id, NodeSpec{Labels: map[string]string{"rack": "2"}, Rev: specs[id].Rev}); err != nil {
			t.Fatal(err)
		}

		theirs := a.local.State().Fence()
		theirs.Epoch = "0.y"
		if _, err := a.ledger.Readmit(t.Context(), id, append(theirs.Past, theirs.Epoch)); err != nil {
			t.Fatal(err)
		}

		for key, want := range map[string][]string{
			node.SpecKey(id):  {`"rack":"2"`, `"taints":["x"]`},
			keyspace.Takeover: {`"witness":"w"`, `"missing":[]`},
		} {
			p, _, err := store.Get(t.Context(), a.LocalStore.Store(), key, true)
			if err != nil {
				t.Fatal(err)
			}
			for _, w := range want {
				if !strings.Contains(string(p.Value), w) {
					t.Errorf("%s: no %s in %s", key, w, p.Value)
				}
			}
		}

		// A node record of a newer release is a member's all the same.
		p, _, err := store.Get(t.Context(), a.LocalStore.Store(), node.Key(id), true)
		if err != nil {
			t.Fatal(err)
		}

		put(t, a, node.Key(id), strings.Replace(string(p.Value), "{", `{"zone":"north",`, 1))
		converse(t, a, b)
	})
}
