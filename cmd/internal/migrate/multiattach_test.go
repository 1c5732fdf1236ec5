package migrate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestAddMultiAttach(t *testing.T) {
	const bridge = `"config":"{\"name\":\"n\",\"type\":\"bridge\"}"`
	const calico = `"config":"{\"name\":\"n\",\"plugins\":[{\"type\":\"calico\"},{\"type\":\"portmap\"}]}"`

	for name, c := range map[string]struct{ driver, options, added string }{
		"a local plugin":    {"cni", bridge, `,"multi-attach":"true"`},
		"one that spans":    {"cni", calico, `,"multi-attach":"false"`},
		"today's":           {"cni", bridge + `,"multi-attach":"false"`, ""},
		"only a request":    {"cni", `"conf":"/etc/cni/net.d/n.conf"`, ""},
		"a plugin's option": {"weave", bridge, ""},
	} {
		h := newTestHost(t)
		network := `{"driver":"` + c.driver + `","id":"n","options":{` + c.options + `}}`
		h.put(state.Networks, "n", json.RawMessage(network))
		endpoint := `{"container":"0123456789ab","options":{` + c.options + `}}`
		if c.driver == "cni" {
			h.writeFile("cni/endpoints/e.json", endpoint)
		}
		h.writeFile("cni/endpoints/damaged.json", "{")

		for range 2 {
			said := h.run(addMultiAttach)
			if got := h.record(state.Networks, "n"); got != strings.TrimSuffix(network, "}}")+c.added+"}}" || said != "" {
				t.Errorf("%s: the network is %s; %q", name, got, said)
			}
			got, _ := os.ReadFile(filepath.Join(h.Root, "cni/endpoints/e.json"))
			if c.driver == "cni" && string(got) != strings.TrimSuffix(endpoint, "}}")+c.added+"}}" {
				t.Errorf("%s: the endpoint is %s", name, got)
			}
		}
	}
}
