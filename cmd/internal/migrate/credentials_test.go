package migrate

import (
	"errors"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestPlainCredentialsAreSealed(t *testing.T) {
	service := func(name, auth, previous string) string {
		return `{"version":3,"spec":{"Name":"` + name + `"},"auth":"` + auth + `","previousAuth":"` + previous + `"}`
	}
	one, two := object.AuthOf([]byte("sealed one")), object.AuthOf([]byte("sealed two"))

	got, notes := migrateRecords(t, sealCredentials, map[string]string{
		"service/1": service("web", "two", "one"), "service/2": service("api", two, "one"), "service/3": service("db", one, ""),
	})
	wantTrees(t, got, map[string]string{
		"service/1": service("web", two, one), "service/2": service("api", two, one), "service/3": service("db", one, ""),
	})
	if !strings.Contains(notes, "credentials of api, web get encrypted") {
		t.Errorf("the notes are %q", notes)
	}
}

type keylessSealer struct{ prefixSealer }

func (keylessSealer) Seal([]byte) ([]byte, error) { return nil, errors.New("no key") }

func TestCredentialsDoNotStayPlainUnnoticed(t *testing.T) {
	pairs := []store.Pair{{Key: "service/1", Value: []byte(`{"spec":{"Name":"web"},"auth":"one"}`)}}
	if _, err := Pairs(t.Context(), pairs, keylessSealer{}, func(string) {}); err == nil || !strings.Contains(err.Error(), "service web: no key") {
		t.Error(err)
	}
}
