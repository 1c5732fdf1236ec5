package migrate

import "testing"

func TestWaitForAnAnswerGetsItsCode(t *testing.T) {
	const waiting = `"waiting":"its host does not take it up; is that disk full, or the host cut off from the leader?"`
	const other = `{"waiting":"no suitable node"}`

	got, _ := migrateRecords(t, addWaitCodes, map[string]string{"task/1": `{` + waiting + `}`, "task/2": other})
	wantTrees(t, got, map[string]string{"task/1": `{` + waiting + `,"waitsFor":"answer"}`, "task/2": other})
}
