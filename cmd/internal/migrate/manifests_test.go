package migrate

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

func TestAddManifests(t *testing.T) {
	const labels = `"labels":{"io.minictl.deploy.files":"sha256:2",` +
		`"io.minictl.deploy.files.access":"{\".\":{\"UID\":1,\"GID\":2,\"Mode\":493}}",` +
		`"io.minictl.deploy.files.original":"sha256:1","io.minictl.deploy.files.restore":"first","io.minictl.deploy.files.unowned":"true",` +
		`"io.minictl.deploy.filling":"{\"Depth\":1,\"Parts\":{\"a\":{\"Quick\":\"1\",\"Full\":\"2\"}}}"},`
	const (
		conf          = `{` + labels + `"name":"conf"}`
		convertedConf = `{` + labels + `"manifest":{"filling":{"Depth":1,"Parts":{"a":{"Quick":"1","Full":"2"}}},` +
			`"access":{".":{"UID":1,"GID":2,"Mode":493}},"unowned":true,` +
			`"deployed":"sha256:2","original":"sha256:1","restore":"first"},"name":"conf"}`
		dir          = `{"labels":{"io.minictl.bind":"create"},"name":"dir","size":9007199254740993}`
		convertedDir = `{"labels":{"io.minictl.bind":"create"},"manifest":{"bind":"create"},"name":"dir","size":9007199254740993}`
		updated      = `{` + labels + `"manifest":{"deployed":"sha256:3"},"name":"updated"}`
		plain        = `{"name":"plain"}`
	)
	h := newTestHost(t)
	h.run(addManifests) // it has no directory for copies yet

	volumes := map[string][2]string{
		"conf": {conf, convertedConf}, "dir": {dir, convertedDir}, "updated": {updated, updated}, "plain": {plain, plain},
	}
	for name, record := range volumes {
		h.put(state.Volumes, name, json.RawMessage(record[0]))
	}
	h.put(state.Arrivals, "move", json.RawMessage(`{"id":"move","pending":[`+conf+`]}`))
	copies := map[string][2]string{
		"a.json":       {`{"format":1,"volumes":[` + dir + `,` + plain + `]}`, `{"format":1,"volumes":[` + convertedDir + `,` + plain + `]}`},
		"damaged.json": {`{"volumes":[` + dir, `{"volumes":[` + dir},
	}
	for name, record := range copies {
		h.writeFile("copies/"+name, record[0])
	}

	for range 2 {
		h.run(addManifests)
		for name, record := range volumes {
			if got := h.record(state.Volumes, name); got != record[1] {
				t.Errorf("volume %s is %s", name, got)
			}
		}
		if got := h.record(state.Arrivals, "move"); got != `{"id":"move","pending":[`+convertedConf+`]}` {
			t.Errorf("the unfinished move is %s", got)
		}
		for name, record := range copies {
			if got, err := os.ReadFile(filepath.Join(h.Root, "copies", name)); string(got) != record[1] {
				t.Errorf("copy %s is %s (%v)", name, got, err)
			}
		}
	}
}

func TestVolumeOfABackup(t *testing.T) {
	labels := map[string]string{"io.minictl.deploy.files": "sha256:1"}
	earlier := volume.Volume{Labels: labels}
	updated := volume.Volume{Labels: labels, Manifest: manifest.Manifest{Deployed: "sha256:2"}}
	Volume(&earlier)
	Volume(&updated)
	if earlier.Manifest.Deployed != "sha256:1" || updated.Manifest.Deployed != "sha256:2" {
		t.Errorf("got %+v and %+v", earlier.Manifest, updated.Manifest)
	}
}

func TestMarkCreatedSubpaths(t *testing.T) {
	const record = `{"spec":{"id":"a","mounts":[{"labels":{"io.minictl.bind.create-subpath":"true"}},{"subpath":"b"}]},"status":{"pid":7}}`
	h := newTestHost(t)
	h.put(state.Containers, "a", json.RawMessage(record))

	for range 2 {
		h.run(markCreatedSubpaths)
		if got := h.record(state.Containers, "a"); got != strings.Replace(record, `"labels"`, `"createSubpath":true,"labels"`, 1) {
			t.Errorf("got %s", got)
		}
	}
}
