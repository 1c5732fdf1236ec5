package migrate

import (
	"fmt"
	"testing"
)

func TestSerialsKeepTheOrderOfServices(t *testing.T) {
	// The services with serials were created by a host whose clock was behind.
	recordsWith := func(serials ...string) map[string]string {
		records := map[string]string{"service/damaged": `{"id":`}
		for i, year := range []int{2026, 2025, 2021, 2020, 2019} {
			records[fmt.Sprint("service/", i)] = fmt.Sprintf(`{%s"created":"%d-01-01T00:00:00Z"}`, serials[i], year)
		}
		return records
	}

	got, _ := migrateRecords(t, numberServices, recordsWith(``, ``, `"serial":1,`, `"serial":2,`, `"serial":9,`))
	wantTrees(t, got, recordsWith(`"serial":2,`, `"serial":1,`, `"serial":3,`, `"serial":4,`, `"serial":9,`))
}
