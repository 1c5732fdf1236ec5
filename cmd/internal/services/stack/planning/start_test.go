package planning

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A leader must be able to execute a plan that a manager of another version has stored.
func TestRolloutPlanKeepsItsJSONKeys(t *testing.T) {
	services := []api.ReleaseService{want("web")}
	encoded, err := json.Marshal(RolloutPlan{
		Steps:    Plan{{ID: "id", RemoveFirst: true, FreedPorts: []swarm.PortConfig{{}}, HandsOverRoutes: true, Inherited: true}},
		Rollback: &RollbackPlan{Site: api.StackSite{Home: "host1"}, Restore: services, Remove: []string{"db"}, OneShots: services},
	})
	if err != nil {
		t.Fatal(err)
	}

	checkKeys := func(data []byte, expected string) map[string]json.RawMessage {
		t.Helper()
		var fields map[string]json.RawMessage
		if err := json.Unmarshal(data, &fields); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(slices.Sorted(maps.Keys(fields)), " "); got != expected {
			t.Fatalf("the keys are %q, want %q", got, expected)
		}
		return fields
	}

	fields := checkKeys(encoded, "Auth Back Plan PruneNetworks Timeout Token")
	checkKeys(fields["Back"], "OneShots Remove Restore Site")
	checkKeys(bytes.Trim(fields["Plan"], "[]"), "Action Cedes Early ID Spec Unproven Yields")
}
