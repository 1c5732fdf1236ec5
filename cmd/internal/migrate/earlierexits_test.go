package migrate

import "testing"

func TestRolloutGetsItsCountsOfEarlierExits(t *testing.T) {
	const migrated = `{"EarlierExits":{"c":4}}`
	got, _ := migrateRecords(t, countEarlierExits, map[string]string{
		"stack-course/shop": `{"Earlier":["a","b/3"]}`, "stack-course/new": `{"Earlier":null}`, "stack-course/again": migrated,
	})
	wantTrees(t, got, map[string]string{
		"stack-course/shop": `{"EarlierExits":{"a":1,"b":3}}`, "stack-course/new": `{}`, "stack-course/again": migrated,
	})
}
