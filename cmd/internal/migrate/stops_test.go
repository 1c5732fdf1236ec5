package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestStopsLeaveTheSpecs(t *testing.T) {
	const stopped, other = `{"Labels":{"a":"b","io.minictl.stopped":"true"}}`, `{"Labels":{"a":"b"}}`
	got, _ := migrateRecords(t, moveStopsOutOfSpecs, map[string]string{
		"service/stopped": `{"spec":` + stopped + `,"previous":` + other + `}`,
		"service/started": `{"spec":` + other + `,"previous":` + stopped + `}`,
	})
	for key, value := range got {
		service := treeOf(value)
		if (service["stopped"] == true) != (key == "service/stopped") || strings.Count(string(service.encode()), other) != 2 {
			t.Errorf("%s is %s", key, value)
		}
	}
}

func TestRestartCountersAreMerged(t *testing.T) {
	template := func(restarts string) string {
		return `{"ForceUpdate":1,"ContainerSpec":{"Labels":{"io.minictl.deploy.restarts":"` + restarts + `"}}}`
	}
	got, _ := migrateRecords(t, mergeRestartCounters, map[string]string{
		"service/web":   `{"spec":{"TaskTemplate":` + template("2") + `}}`,
		"task/current":  `{"spec":` + template("2") + `}`,
		"task/outdated": `{"spec":` + template("1") + `}`,
	})

	service := treeOf(got["service/web"]).at("spec", "TaskTemplate")
	if fmt.Sprint(service["ForceUpdate"]) != "3" || len(service.at("ContainerSpec", "Labels")) > 0 {
		t.Errorf("the service is %s", got["service/web"])
	}
	for key, isCurrent := range map[string]bool{"task/current": true, "task/outdated": false} {
		if (string(treeOf(got[key]).at("spec").encode()) == string(service.encode())) != isCurrent {
			t.Errorf("%s is %s", key, got[key])
		}
	}
}
