package migrate

import (
	"strings"
	"testing"
)

func composeSpec(labels, mode string) string {
	return `{"Name":"shop_web","Labels":{` + labels + `},"Mode":{"` + mode + `":{}},` +
		`"TaskTemplate":{"ContainerSpec":{"Labels":{"io.minictl.own-names":"true"}}}}`
}

func TestHealthRuleChangesOnlyTheServicesLabels(t *testing.T) {
	got, notes := migrateRecords(t, addHealthRule, recordsWithSpec(composeSpec("", "Replicated")))
	wantTrees(t, got, recordsWithSpec(composeSpec(`"io.minictl.restart-unhealthy":"5m0s"`, "Replicated")))
	if !strings.Contains(notes, "replica of shop_web keeps running") {
		t.Errorf("the notes are %q", notes)
	}

	for _, other := range []string{composeSpec("", "ReplicatedJob"), `{"Name":"web","TaskTemplate":{"ContainerSpec":{}}}`} {
		got, notes := migrateRecords(t, addHealthRule, recordsWithSpec(other))
		wantTrees(t, got, recordsWithSpec(other))
		if notes != "" {
			t.Errorf("the notes are %q", notes)
		}
	}
}

func TestEarlierSpecsGetThePresentRules(t *testing.T) {
	present := composeSpec(`"io.minictl.restart-unhealthy":"never","io.minictl.default-order":"true"`, "Replicated")
	records := recordsWithSpec(composeSpec("", "Replicated"))
	records["service/1"] = strings.Replace(records["service/1"], composeSpec("", "Replicated"), present, 1)

	got, notes := migrateRecords(t, addHealthRule, records)
	wantTrees(t, got, recordsWithSpec(present))
	if notes != "" {
		t.Errorf("the notes are %q", notes)
	}
}
