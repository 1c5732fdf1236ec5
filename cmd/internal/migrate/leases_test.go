package migrate

import (
	"testing"

	"github.com/minictl/minictl/cluster/data/keyspace"
)

func TestLeasesNameTheirServices(t *testing.T) {
	const replica, plain, reserved = keyspace.AddressPrefix + "n/10.0.0.2", keyspace.AddressPrefix + "n/10.0.0.3", keyspace.AddressPrefix + "n/10.0.0.4"
	got, _ := migrateRecords(t, addServicesToLeases, map[string]string{
		"task/running": `{"name":"db"}`, "task-status/running": `{"container":"c1"}`, "task/pending": `{"name":"web"}`,
		replica:  `{"node":"h1","endpoint":"e1","container":"c1","name":"postgres"}`,
		plain:    `{"node":"h1","endpoint":"e2","container":"c2","name":"db.backup"}`,
		reserved: `{"node":"h1","endpoint":"","container":"","name":""}`,
	})
	for key, want := range map[string]string{replica: "db", plain: "", reserved: ""} {
		if treeOf(got[key]).text("service") != want {
			t.Errorf("%s is %s", key, got[key])
		}
	}
}
