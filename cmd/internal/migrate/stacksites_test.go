package migrate

import "testing"

func TestSitesAreDecodedInEveryPlace(t *testing.T) {
	records := func(site string) map[string]string {
		return map[string]string{
			"stack/shop":           site,
			"stack/plain":          `{"Home":"host1"}`,
			"stack-release/shop/1": gzippedJSON(site),
			"stack-course/shop":    gzippedJSON(`{"Back":{"Site":` + site + `}}`),
			"stack-course/first":   gzippedJSON(`{"Plan":[]}`),
		}
	}

	got, _ := migrateRecords(t, decodeStackSites, records(`{"Home":"host1",
		"Mounts":".%2Fconf=copy%2Cro&..%2Fmy+data=host&%zz=damaged", "Unstored":"web=API_KEY+THEME&db=&worker=API_KEY+THEME"}`))
	wantTrees(t, got, records(`{"Home":"host1",
		"RelativeMounts":{"./conf":{"State":"copy","ReadOnly":true},"../my data":{"State":"host","ReadOnly":false}},
		"EnvFileVariables":[{"Services":["db"],"Variables":[]},{"Services":["web","worker"],"Variables":["API_KEY","THEME"]}]}`))
}
