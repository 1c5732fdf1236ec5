package plan

import (
	"fmt"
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

// No variable or command has these names, as when only an nginx.conf does.
func TestNamesThatTheFilesDoNotGive(t *testing.T) {
	const (
		alias       = `{"NetworkSettings": {"Networks": {"shop_default": {"Aliases": ["db", "0785019d92b1", "store"]}}}}`
		aliasOnBoth = `{"NetworkSettings": {"Networks": {"shop_default": {"Aliases": ["store"]}, "shop_back": {"Aliases": ["store"]}}}}`
	)
	for name, c := range map[string]struct{ change, keys, refusal string }{
		"compose 1":      {change: `{"Name": "/shop_db_1"}`},
		"another number": {change: `{"Name": "/shop_db_2"}`, refusal: `default: \{aliases: \[shop_db_2\]\}$`},
		"renamed":        {change: `{"Name": "/main"}`, refusal: `networks of db.*default: \{aliases: \[main\]\}$`},
		"an alias":       {change: alias, refusal: `^shop-db-1 would no longer answer to store .*default: \{aliases: \[store\]\}$`},
		"and its cure":   {change: alias, keys: `, networks: {default: {aliases: [store]}}`},
		"one of two":     {change: alias, keys: `, networks: {default: {aliases: [sql]}}`, refusal: `default: \{aliases: \[sql, store\]\}$`},
		"another network": {
			change: aliasOnBoth, keys: `, networks: {default: {aliases: [store]}, back: {}}`,
			refusal: `^[^\n]*\n +back: \{aliases: \[store\]\}$`,
		},
	} {
		dir := t.TempDir()
		p := New(shopGroup, []Project{shopIn(t, dir, shopFile+c.keys)}, inventoryOf(t, shopDB(t, dir, c.change)), Host{})
		wantLines(t, name, p.Refusals, c.refusal)
	}
}
