package certs

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

type forWorker struct {
	keyring.Key
	cluster keyring.Key
}

func (w forWorker) Reseal(sealed []byte) ([]byte, error) { return w.Seal(must(w.cluster.Open(sealed))) }

func TestFilterForWorker(t *testing.T) {
	w := newWorld(t)
	settings := w.newPebble().settings()
	w.route(shop+":80", "wiki.internal:80")

	kill := w.lead()
	w.certified(shop, record{})
	w.certified("wiki.internal", record{})
	kill()
	w.useDNS(api.DNSDomain{Name: "a.test", Secret: "token"})

	table := append(kinds.Base(), Kinds()...)
	if err := table.Check(); err != nil {
		t.Fatal(err)
	}
	own := keyring.NewKey()
	view := table.Policy().NewView("w", forWorker{own, w.key})

	expect := func(when string, want ...string) {
		all, _, _ := w.store.Range(t.Context(), "", false)

		var names []string
		for _, p := range view.ReadablePairs(all) {
			var c object.Certificate
			switch _ = json.Unmarshal(p.Value, &c); {
			case bytes.Contains(p.Value, []byte(settings.ACMEEmail)), bytes.Contains(p.Value, []byte("Ledger")):
				t.Errorf("%s: it sees %s", when, p.Value)
			case p.Key == object.KeyACME:
				t.Errorf("%s: it sees the ACME options", when)
			case p.Key == object.KeyEdge, p.Key == node.SpecKey("w"):
			case isKeyOf(must(unsealKey(own, c.Sealed)), c.Leaf()):
				names = append(names, c.Name)
			}
		}
		if !slices.Equal(names, want) {
			t.Errorf("%s: it has the keys of %q", when, names)
		}
	}

	expect("at first")
	w.put(node.SpecKey("w"), node.Spec{Labels: map[string]string{api.LabelEdge: "false"}})
	expect("opted out")
	w.put(node.SpecKey("w"), node.Spec{Labels: map[string]string{api.LabelEdge: "true"}})
	expect("opted in", shop, "wiki.internal")

	settings.ManagersOnly = true
	w.put(object.KeyEdge, object.Edge{EdgeSettings: settings})
	expect("managers only")
}
