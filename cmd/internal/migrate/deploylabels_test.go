package migrate

import (
	"fmt"
	"testing"
)

func TestDeployLabelsMoveToSites(t *testing.T) {
	// Release N has the image app:1@N, which got its tag in the year 20NN.
	records := func(isOld bool) map[string]string {
		labels := func(number int) string {
			if !isOld {
				return `{"com.docker.stack.namespace":"shop"}`
			}
			return fmt.Sprintf(`{"com.docker.stack.namespace":"shop","io.minictl.deploy.tagged":"20%02d-01-01T00:00:00.5Z",`+
				`"io.minictl.deploy.given-attributes":"%%2Fkey=mode&%%2Fkey=uid"}`, number)
		}
		spec := func(number int) string {
			return fmt.Sprintf(`{"Name":"shop_web","Labels":%s,"TaskTemplate":{"ContainerSpec":{"Image":"app:1@%d"}}}`, labels(number), number)
		}
		site := func(number int) string {
			if isOld {
				return `"Home":"host1"`
			}
			return fmt.Sprintf(`"Home":"host1","TagTimes":{"app:1@%d":"20%02[1]d-01-01T00:00:00.5Z"},`+
				`"GivenAttributes":{"shop_web":{"/key":{"UID":true,"GID":false,"Mode":true}}}`, number)
		}
		release := func(number int) string {
			return gzippedJSON(fmt.Sprintf(`{"Stack":"shop","Number":%d,%s,"Services":[{"Spec":%s}]}`, number, site(number), spec(number)))
		}

		return map[string]string{
			"stack/shop":            `{"Name":"shop",` + site(10) + `}`,
			"stack/removed":         `{"Name":"removed"}`,
			"stack-release/shop/9":  release(9),
			"stack-release/shop/10": release(10),
			"stack-release/shop/11": release(11), // rolled back
			"stack-course/shop":     gzippedJSON(`{"Back":{"Site":{` + site(9) + `},"Restore":[{"Spec":` + spec(9) + `}]}}`),
			"service/1":             `{"version":2,"spec":` + spec(10) + `,"previous":` + spec(9) + `}`,
			"task/1":                `{"labels":` + labels(10) + `}`,
		}
	}

	got, _ := migrateRecords(t, moveDeployLabelsToSites, records(true))
	wantTrees(t, got, records(false))
}
