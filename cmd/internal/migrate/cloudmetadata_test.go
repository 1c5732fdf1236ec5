package migrate

import (
	"encoding/json"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestAnnounceCloudMetadata(t *testing.T) {
	for spec, isAnnounced := range map[string]bool{
		`{"config":{},"hostConfig":{"NetworkMode":"bridge"}}`:                        true,
		`{"config":{},"hostConfig":{"NetworkMode":"host"}}`:                          false,
		`{"config":{"Labels":{"io.minictl.cloud-metadata":"true"}},"hostConfig":{}}`: false,
	} {
		h := newTestHost(t)
		var c state.Container
		h.check(json.Unmarshal([]byte(spec), &c.Spec))
		h.put(state.Containers, "web", c)
		if said := h.run(announceCloudMetadata); (said != "") != isAnnounced {
			t.Errorf("%s: %q", spec, said)
		}
	}
}
