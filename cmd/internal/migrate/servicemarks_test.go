package migrate

import "testing"

func TestServiceMarksAreDeleted(t *testing.T) {
	got, _ := migrateRecords(t, deleteServiceMarks, map[string]string{
		"service/1": `{"id":"1"}`, "scheduled-job/1": "{}", "routed-service/1": "{}", "routed-service/2": "{}", "route-options/1": "{}",
		"route-check/1": "{}",
	})
	wantTrees(t, got, map[string]string{"service/1": `{"id":"1"}`})
}
