package migrate

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// Any difference from what a deploy writes would restart the service at its next update.
func TestVolumeFilesAreAsADeployWritesThem(t *testing.T) {
	var member bytes.Buffer
	zip := gzip.NewWriter(&member)
	zip.Extra = []byte("first second")
	if err := zip.Close(); err != nil {
		t.Fatal(err)
	}

	container := func(configs string) string {
		return `{"Labels":{"com.docker.stack.namespace":"shop","io.minictl.run-options":"{\"PreStop\":[{\"Cmd\":[\"a\"],\"User\":\"b\"}]}"},
			"Mounts":[{"Type":"volume","Source":"shop_conf-123abc","VolumeOptions":{"NoCopy":true}},
				{"Type":"volume","Source":"shop_data-456def","VolumeOptions":{"NoCopy":true}},
				{"Type":"volume","Source":"shop_facade","VolumeOptions":{}}],
			"Configs":[{"ConfigID":"","ConfigName":"plain","File":{"Name":"/plain","UID":"0","GID":"0","Mode":292}}` + configs + `]}`
	}
	records := func(container string) map[string]string {
		return map[string]string{
			"config/c":      `{"id":"c","spec":{"Name":"edits","Labels":{"io.minictl.archive":"true"}}}`,
			"config-data/c": member.String() + gzippedJSON(`{}`),
			"service/s":     `{"spec":{"TaskTemplate":{"ContainerSpec":` + container + `}}}`,
			"task/t":        `{"spec":{"ContainerSpec":` + container + `}}`,
		}
	}
	const edits = `,{"ConfigID":"","ConfigName":"edits","File":{"Name":"/.minictl/volumes/shop_conf-123abc","UID":"0","GID":"0","Mode":256}}`
	got, _ := migrateRecords(t, listVolumeFiles, records(container(edits)))

	var deployed swarm.ContainerSpec
	if err := json.Unmarshal([]byte(container("")), &deployed); err != nil {
		t.Fatal(err)
	}
	api.SetVolumeFiles(&deployed, "shop_conf-123abc", api.VolumeFiles{Config: "edits", ReplacesRestores: []string{"first", "second"}})
	api.SetVolumeFiles(&deployed, "shop_data-456def", api.VolumeFiles{})
	want, _ := json.Marshal(deployed)
	wantTrees(t, got, records(string(want)))
}

func TestVolumesOfPathsGetTheirStack(t *testing.T) {
	const (
		stack  = `"com.docker.stack.namespace":"shop"`
		filled = `{"labels":{"io.minictl.deploy.filling":"{}"},"name":"filled"}`
		users  = `{"name":"users"}`
	)
	h := newTestHost(t)
	h.put(state.Containers, "a", json.RawMessage(`{"spec":{"mounts":[{"name":"filled","labels":{`+stack+`}},{"name":"users","labels":{`+stack+`}}]}}`))
	h.put(state.Volumes, "filled", json.RawMessage(filled))
	h.put(state.Volumes, "users", json.RawMessage(users))

	for range 2 {
		h.run(labelVolumesOfPaths)
		if got := h.record(state.Volumes, "filled"); got != strings.Replace(filled, `"io.`, stack+`,"io.`, 1) {
			t.Errorf("got %s", got)
		}
		if got := h.record(state.Volumes, "users"); got != users {
			t.Errorf("got %s", got)
		}
	}
}
