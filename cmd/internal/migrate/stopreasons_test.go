package migrate

import "testing"

func TestReasonForAStopGetsItsCode(t *testing.T) {
	const why = `"why":"it failed before it could take over"`
	const other = `{"why":"assigned node no longer meets constraints"}`

	got, _ := migrateRecords(t, addStopReasons, map[string]string{"task/1": `{` + why + `}`, "task/2": other})
	wantTrees(t, got, map[string]string{"task/1": `{` + why + `,"stopsFor":"failed-to-take-over"}`, "task/2": other})
}
