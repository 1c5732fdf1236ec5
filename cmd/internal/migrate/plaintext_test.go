package migrate

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestPublicClustersAreEncrypted(t *testing.T) {
	const (
		private   = `{"id":"a","name":"lan","addr":"10.0.0.1:7946","dataPath":"10.0.0.1"}`
		public    = `{"id":"b","name":"cloud","addr":"10.0.0.2:7946","dataPath":"203.0.113.2"}`
		witness   = `{"id":"b","name":"cloud","dataPath":"203.0.113.2","witness":true}`
		encrypted = `{"id":"b","name":"cloud","dataPath":"203.0.113.2","tunnel":{"encrypted":true}}`
	)
	for name, c := range map[string]struct {
		records    map[string]string
		allowPlain bool
		want, plan string
	}{
		"no cluster": {},
		"private":    {records: map[string]string{"node/a": private, "node/b": witness}, want: `{"plain":"private"}`},
		"public": {
			records: map[string]string{"node/a": private, "node/b": public, "encryption": `{"mtu":1400}`},
			want:    `{"phase":"preparing","mtu":1400}`, plan: `The cluster switches .*: cloud\. Open 7947/udp .*--encrypt=false\.`,
		},
		"fast path": {
			records: map[string]string{"node/b": public, object.KeySettings: `{"fastPath":true}`},
			want:    `{"phase":"preparing"}`, plan: `.*\nThe fast path ends.*`,
		},
		"ordered to stay": {records: map[string]string{"node/b": public}, allowPlain: true, want: `{"plain":"anywhere"}`},
		"allowed":         {records: map[string]string{"node/b": public, "encryption": `{"plain":"anywhere"}`}, want: `{"plain":"anywhere"}`},
		"encrypted":       {records: map[string]string{"node/b": encrypted}, allowPlain: true},
	} {
		s := memstore.New()
		defer s.Close()
		for key, value := range c.records {
			if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
				t.Fatal(err)
			}
		}

		var plan []string
		cluster := Cluster{Store: s, AllowPlainText: c.allowPlain, Notify: func(change string) { plan = append(plan, change) }}
		for range 2 {
			err := encryptPublicClusters(t.Context(), cluster)
			got, _, _ := store.Get(t.Context(), s, "encryption", store.ReadLocal)
			if err != nil || string(got.Value) != c.want || !regexp.MustCompile("^"+c.plan+"$").MatchString(strings.Join(plan, "\n")) {
				t.Errorf("%s: got %s and %q, %v", name, got.Value, plan, err)
			}
		}
	}
}
