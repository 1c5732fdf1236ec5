package migrate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestReplicasAreBoundWhereTheyRun(t *testing.T) {
	records := map[string]string{"node/1": `{"name":"host1"}`, "node/2": `{"name":"host2"}`}
	add := func(name, source, constraint string) {
		spec := fmt.Sprintf(`{"ContainerSpec":{"Mounts":[{"Type":"bind","Source":%q,"Target":"/d"}]},"Placement":{"Constraints":[%q]}}`, source, constraint)
		records[object.KeyService+name] = fmt.Sprintf(`{"id":%q,"spec":{"Name":%[1]q,"Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":%s}}`, name, spec)
		// The replica has failed over once.
		for node, state := range map[string]string{"1": "shutdown", "2": "running"} {
			id := name + node
			records[object.KeyTask+id] = fmt.Sprintf(
				`{"id":%q,"service":%q,"name":%[2]q,"slot":1,"node":%q,"desired":%q,"spec":%s}`, id, name, node, state, spec)
			records[object.KeyStatus+id] = fmt.Sprintf(`{"node":%q,"state":%q,"container":"c","started":"2026-01-01T00:00:00Z"}`, node, state)
		}
	}
	add("db", "/srv/db", "node.role==manager")
	add("pinned", "/srv/files", "node.hostname==host2")
	add("proxy", "/var/run/docker.sock", "node.role==manager")

	got, notes := migrateRecords(t, bindDirectories, records)
	for service, path := range map[string]string{"db": "/srv/db", "pinned": "/srv/files"} {
		key := (&object.Binding{Replica: object.Replica{Service: service, Slot: 1}, Volume: path}).Key()
		if !strings.Contains(got[key], `"node":"2","host":"host2","used":true`) {
			t.Errorf("%s: %s", service, got[key])
		}
	}
	if len(got) != len(records)+2 || !strings.Contains(notes, "fails: db.1 (/srv/db on host2). ") {
		t.Errorf("%d new records, and the plan says: %s", len(got)-len(records), notes)
	}
}
