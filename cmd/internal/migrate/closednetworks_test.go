package migrate

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
)

func TestDeployedNetworksClose(t *testing.T) {
	const deployed = `"driver":"overlay","labels":{"com.docker.stack.namespace":"shop"`
	s := memstore.New()
	defer s.Close()
	for key, value := range map[string]string{
		"node/m":                  `{"id":"m","name":"host1","role":"manager"}`,
		"node/w":                  `{"id":"w","name":"host2","role":"worker"}`,
		"network/back":            `{"name":"shop_back",` + deployed + `}}`,
		"address/back/10.0.0.2":   `{"node":"m","endpoint":"e","name":"debug"}`,
		"address/back/10.0.0.3":   `{"node":"w","endpoint":"e","name":"postgres","service":"shop_db"}`,
		"address/back/10.0.0.4":   `{"node":"w"}`,
		"network/in-use":          `{"name":"shop_front",` + deployed + `}}`,
		"address/in-use/10.0.1.2": `{"node":"w","endpoint":"e","name":"runner"}`,
		"network/opened":          `{"name":"shop_ci",` + deployed + `,"io.minictl.workers":"true"}}`,
		"network/by-hand":         `{"name":"ov_net1","driver":"overlay"}`,
		"network/plugin":          `{"name":"shop_weave","driver":"weave","labels":{"com.docker.stack.namespace":"shop"}}`,
	} {
		if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
			t.Fatal(err)
		}
	}

	var plan []string
	for range 2 {
		if err := closeDeployedNetworks(t.Context(), Cluster{Store: s, Notify: func(change string) { plan = append(plan, change) }}); err != nil {
			t.Fatal(err)
		}
	}

	want := regexp.MustCompile(`^The network shop_front stays open.* it has runner on host2: .*\nThese networks close .*: shop_back\. .*$`)
	if got := strings.Join(plan, "\n"); !want.MatchString(got) {
		t.Errorf("the plan:\n%s", got)
	}
	for id, want := range map[string]string{"back": "false", "in-use": "true", "opened": "true", "by-hand": "", "plugin": ""} {
		pair, _, _ := store.Get(t.Context(), s, "network/"+id, store.ReadLocal)
		var network struct{ Labels map[string]string }
		if err := json.Unmarshal(pair.Value, &network); err != nil || network.Labels[api.LabelWorkers] != want {
			t.Errorf("%s: %s, %v", id, pair.Value, err)
		}
	}
}
