package plan

import (
	"fmt"
	"strings"
	"testing"
)

func TestHostnameOutlastsWatchtower(t *testing.T) {
	dir := t.TempDir()
	for change, want := range map[string]string{
		`{"Config": {"Hostname": "0785019d92b1"}}`:                                               `[{shop_db 1 0785019d92b1}]`,
		`{"Config": {"Hostname": "0785019d92b1"}, "HostConfig": {"NetworkMode": "container:x"}}`: `[]`,
		`{"Config": {"Hostname": "server"}}`:                                                     `[]`,
	} {
		p := New(shopGroup, []Project{shopIn(t, dir, shopFile)}, inventoryOf(t, shopDB(t, dir, change)), Host{})
		if got := fmt.Sprint(p.Hostnames); got != want {
			t.Errorf("%s: got %s, want %s", change, got, want)
		}
	}
}

func TestNamesThatTheFilesDoNotGive(t *testing.T) {
	const alias = `{"NetworkSettings": {"Networks": {"shop_default": {"Aliases": ["db", "0785019d92b1", "store"]}}}}`
	for name, c := range map[string]struct{ change, keys, address, refusal, note string }{
		"compose 1":        {change: `{"Name": "/shop_db_1"}`, address: "shop_db_1"},
		"another number":   {change: `{"Name": "/shop_db_2"}`, address: "db", note: `name shop_db_2 will no longer resolve`},
		"renamed and used": {change: `{"Name": "/main"}`, address: "postgres://main:5432", refusal: `settings of shop-web-1 have the name main`},
		"a longer name":    {change: `{"Name": "/main"}`, address: "domain", note: `name main will no longer resolve`},
		"an alias":         {change: alias, address: "store", refusal: `have the name store.*aliases of db`},
		"and its cure":     {change: alias, address: "store", keys: `, networks: {default: {aliases: [store]}}`},
	} {
		dir := t.TempDir()
		shop := shopIn(t, dir, shopFile+c.keys+`}, web: {image: postgres:15, environment: {DB: "`+c.address+`"}`)
		web := running(t, "shop", "web", `{"Config": {"Image": "postgres:15", "Env": ["PATH=/bin", "DB=`+c.address+`"], "Cmd": ["postgres"]},
			"NetworkSettings": {"Networks": {"shop_default": {}}}}`)

		p := New(shopGroup, []Project{shop}, inventoryOf(t, shopDB(t, dir, c.change), web), Host{})
		wantLines(t, name, p.Refusals, c.refusal)
		if notes := strings.Join(p.Notes, "\n"); strings.Contains(notes, "resolve") != (c.note != "") || !strings.Contains(notes, c.note) {
			t.Errorf("%s: want the note %q, got:\n%s", name, c.note, notes)
		}
	}
}
