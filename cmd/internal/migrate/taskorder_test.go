package migrate

import "testing"

func TestTaskThatStartsFirstGetsItsOrder(t *testing.T) {
	got, _ := migrateRecords(t, codeTaskOrders, map[string]string{
		"task/1": `{"soleWriter":true,"startsFirst":true}`,
		"task/2": `{"soleWriter":true}`,
	})
	wantTrees(t, got, map[string]string{
		"task/1": `{"soleWriter":true,"order":"start-first-unless-database"}`,
		"task/2": `{"soleWriter":true}`,
	})
}
