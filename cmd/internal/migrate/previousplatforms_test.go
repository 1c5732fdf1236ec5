package migrate

import "testing"

func TestPreviousPlatformsAreRecorded(t *testing.T) {
	const platforms = `[{"Architecture":"amd64","OS":"linux"}]`
	records := map[string]string{
		"service/old":           `{"previous":{},"inferred":` + platforms + `}`,
		"service/had-none":      `{"previous":{},"inferred":` + platforms + `,"previousInferred":[]}`,
		"service/never-updated": `{"inferred":` + platforms + `}`,
	}
	got, _ := migrateRecords(t, recordPreviousPlatforms, records)

	records["service/old"] = `{"previous":{},"inferred":` + platforms + `,"previousInferred":` + platforms + `}`
	wantTrees(t, got, records)
}
