package migrate

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestFullBackupsAreAnnounced(t *testing.T) {
	records := map[string]string{
		object.KeyService + "1": `{"id":"1","spec":{"Name":"shop_db",
			"Labels":{"com.docker.stack.namespace":"shop","io.minictl.backup.exclude":"/cache,/tmp"},
			"TaskTemplate":{"ContainerSpec":{"Mounts":[
				{"Type":"volume","Source":"rows","Target":"/rows"},{"Type":"volume","Source":"cache","Target":"/cache"},
				{"Type":"volume","Source":"copied","Target":"/copied"},{"Type":"volume","Source":"scheduled","Target":"/scheduled"},
				{"Type":"bind","Source":"/srv/shop/data","Target":"/data"},{"Type":"bind","Source":"/srv/shop/tmp","Target":"/tmp"},
				{"Type":"bind","Source":"/srv/shop/conf","Target":"/conf","ReadOnly":true},{"Type":"bind","Source":"/srv/shop2","Target":"/2"}]}}}}`,
		object.KeyStack + "shop":         `{"Name":"shop","Folder":"/srv/shop"}`,
		object.KeySchedule + "scheduled": `{"Volume":"scheduled"}`,
		object.KeyStorage + "n": `{"copies":[{"name":"rows"},{"name":"cache"},{"name":"copied"},{"name":"scheduled"},{"name":"unused"}],
			"kept":[{"Volume":"copied"}]}`,
	}
	for _, name := range []string{"rows", "cache", "copied", "scheduled"} {
		records[object.KeyBinding+"shop_db.1/"+name] = `{"service":"shop_db","slot":1,"node":"n","id":"i","volume":"` + name + `"}`
	}

	for setting, want := range map[string]string{
		`{"location":""}`:                        "",
		`{"location":"/b","scope":"everything"}`: "",
		`{"location":"/b"}`: "The off-site backups in /b will also have the volumes rows, and the directories among /srv/shop/data, " +
			"and all images of the services: see that there is room, or leave a mount out with x-copies: false.",
	} {
		s := memstore.New()
		defer s.Close()
		records["backup/repository"] = setting
		for key, value := range records {
			if _, err := s.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
				t.Fatal(err)
			}
		}

		for range 2 {
			var said []string
			err := announceFullBackups(t.Context(), Cluster{Store: s, Notify: func(change string) { said = append(said, change) }})
			if got := strings.Join(said, "\n"); got != want || err != nil {
				t.Errorf("%s: got %q, %v", setting, got, err)
			}
		}
	}
}
