package migrate

import "testing"

func TestRestrictedRoutesBecomeOrdinary(t *testing.T) {
	recordsWith := func(labels string) map[string]string {
		records := recordsWithSpec(`{"Name":"web","Labels":{` + labels + `}}`)
		records["task/1"] = `{"id":"1","labels":{` + labels + `}}`
		return records
	}
	const routes = `"a.com:80 a.com/admin:80,auth=team"`

	for _, labels := range []string{
		`"io.minictl.routes-restricted":` + routes,
		`"io.minictl.routes-restricted":` + routes + `,"io.minictl.routes":"a.com:80"`, // the open route must not win
		`"io.minictl.routes":` + routes,
	} {
		got, _ := migrateRecords(t, revealRestrictedRoutes, recordsWith(labels))
		wantTrees(t, got, recordsWith(`"io.minictl.routes":`+routes))
	}
}
