package site

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func TestLaterBackupsAreRefused(t *testing.T) {
	for encoded, isRefused := range map[string]bool{
		`{"format":1}`: false,
		fmt.Sprintf(`{"format":%d,"storeFormat":{"protocol":%d}}`, Format, node.Protocol):   false,
		fmt.Sprintf(`{"format":%d,"storeFormat":{"protocol":%d}}`, Format, node.Protocol+1): true,
		fmt.Sprintf(`{"format":%d,"hosts":"of another type"}`, Format+1):                    true,
	} {
		if _, err := Decode([]byte(encoded), nil); (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "upgrade minictl")) {
			t.Errorf("%s: %v", encoded, err)
		}
	}
}

func TestVolumesOfABackupAreMigrated(t *testing.T) {
	rename := func(v *volume.Volume) { v.Name += "-migrated" }
	saved, err := Decode([]byte(`{"copies":[{"volumes":[{"name":"a"},{"name":"b"}]}]}`), rename)
	if err != nil || !slices.Equal(saved.Copies[0].Names(), []string{"a-migrated", "b-migrated"}) {
		t.Errorf("got %+v: %v", saved.Copies, err)
	}
}

func TestMigrationsSeeTheBackupAsAStore(t *testing.T) {
	saved, err := Decode([]byte(`{"format":1,"storeFormat":{"protocol":8,"migrations":3},"finished":["db"],
		"services":[{"id":"b","serial":1,"retiredName":"db"},{"id":"a","serial":2}],
		"bindings":[{"service":"db","slot":1,"volume":"data"}],
		"records":[{"key":"config/old","value":"e30="},{"key":"network/n","value":"e30="}]}`), nil)
	if err != nil {
		t.Fatal(err)
	}
	table := kinds.Table{{Key: object.KeyConfig, Backup: kinds.Saved}, {Key: object.KeyStack, Backup: kinds.Saved}}

	m, err := saved.Migrated(t.Context(), table, func(_ context.Context, pairs []store.Pair) ([]store.Pair, error) {
		slices.SortFunc(pairs, func(a, b store.Pair) int { return strings.Compare(a.Key, b.Key) })
		var had format.Record
		for i, pair := range pairs {
			pairs[i].Value = bytes.Replace(pair.Value, []byte(`"retiredName":"db"`), []byte(`"spec":{"Name":"db"}`), 1)
			pairs[i].Key = strings.Replace(pair.Key, "config/old", object.KeyStack+"new", 1)
			if pair.Key == keyspace.Format {
				err = json.Unmarshal(pair.Value, &had)
			}
		}
		if had != (format.Record{Protocol: 8, Migrations: 3}) {
			t.Errorf("the migrations begin at %+v", had)
		}
		return pairs, err
	})
	if err != nil {
		t.Fatal(err)
	}

	if len(m.Services) != 2 || m.Services[0].Spec.Name != "db" || len(m.Bindings) != 1 || len(m.Finished) != 1 {
		t.Errorf("got %+v", m)
	}
	if m.StoreFormat.Migrations != 3 {
		t.Errorf("a backup of this store records %+v", m.StoreFormat)
	}
	var keys []string
	for _, record := range m.Records {
		keys = append(keys, record.Key)
	}
	if !slices.Equal(keys, []string{"network/n", "stack/new"}) {
		t.Errorf("the restore would write %q", keys)
	}
}

func TestSavedOpensWithItsOwnKeys(t *testing.T) {
	saved := &Saved{Manifest: Manifest{Keys: []keyring.Key{keyring.NewKey(), keyring.NewKey()}}}
	own, _ := saved.Keys[1].Seal([]byte("secret"))
	if plain, err := saved.Open(own); string(plain) != "secret" || err != nil {
		t.Errorf("got %q, %v", plain, err)
	}
	foreign, _ := keyring.NewKey().Seal([]byte("secret"))
	if _, err := saved.Open(foreign); err == nil {
		t.Error("a foreign value was opened")
	}
}
