package migrate

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestRecordManagers(t *testing.T) {
	const placed = `{"spec":{"Name":"web","TaskTemplate":{"Placement":{"Constraints":["node.role == worker"]}}}}`
	const manager, worker = `{"name":"m","role":"manager"}`, `{"name":"w","role":"worker"}`
	type records = map[string]string

	for name, c := range map[string]struct {
		before, after records
		notes         []string
	}{
		"with roles": {
			before: records{"node/m": manager, "node/w": worker, "token/1": "{}", "service/1": placed},
			after:  records{"node/m": manager, "node/w": worker, "token/1": "{}", "service/1": placed},
		},
		"from before roles": {
			before: records{
				"node/m": manager, "node/a": `{"name":"a","mtu":1500}`, "node/t": `{"name":"t","role":"trusted-worker"}`,
				"token/1": "{}", "worker-token/2": "{}", "service/1": placed, "service/2": `{"spec":{"Name":"db"}}`,
			},
			after: records{
				"node/m": manager, "node/a": `{"mtu":1500,"name":"a","role":"manager"}`, "node/t": `{"name":"t","role":"manager"}`,
				"worker-token/2": "{}", "service/1": placed, "service/2": `{"spec":{"Name":"db"}}`,
			},
			notes: []string{"join token ends", "shown as workers: a, t;", "to or from a, t: web."},
		},
		"in an external store": {
			before: records{"cluster": "{}", "node/m": `{"name":"m"}`, "node/w": worker},
			after:  records{"cluster": "{}", "node/m": manager, "node/w": worker},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := memstore.New()
			for key, value := range c.before {
				if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
					t.Fatal(err)
				}
			}

			var notes []string
			var revisions [2]store.Revision
			var pairs []store.Pair
			for i := range revisions {
				if err := recordManagers(t.Context(), Cluster{Store: s, Notify: func(note string) { notes = append(notes, note) }}); err != nil {
					t.Fatal(err)
				}
				pairs, revisions[i], _ = s.Range(t.Context(), "", store.ReadLocal)
			}

			after := records{}
			for _, pair := range pairs {
				after[pair.Key] = string(pair.Value)
			}
			if !maps.Equal(after, c.after) || revisions[0] != revisions[1] {
				t.Errorf("at the revisions %v: %v", revisions, after)
			}
			if !slices.EqualFunc(notes, c.notes, strings.Contains) {
				t.Errorf("notes: %q", notes)
			}
		})
	}
}
