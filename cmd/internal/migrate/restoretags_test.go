package migrate

import (
	"bytes"
	"compress/gzip"
	"testing"
)

func TestReplacedRestoresAreLabelled(t *testing.T) {
	var member bytes.Buffer
	zip := gzip.NewWriter(&member)
	zip.Extra = []byte("first second")
	if err := zip.Close(); err != nil {
		t.Fatal(err)
	}
	files := gzippedJSON(`{}`)

	const deployed = `"io.minictl.deploy":"file","io.minictl.archive":"true"`
	records := map[string]string{
		"config/tagged": `{"id":"tagged","spec":{"Labels":{` + deployed + `}}}`, "config-data/tagged": member.String() + files,
		"config/plain": `{"id":"plain","spec":{"Labels":{` + deployed + `}}}`, "config-data/plain": files,
		"config/users": `{"id":"users","spec":{"Labels":{"io.minictl.deploy":"file"}}}`, "config-data/users": member.String(),
	}
	got, _ := migrateRecords(t, labelReplacedRestores, records)

	records["config/tagged"] = `{"id":"tagged","spec":{"Labels":{` + deployed + `,"io.minictl.deploy.files.replaces":"first second"}}}`
	wantTrees(t, got, records)
}
