package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestServersWithoutARestartPolicyAreAnnounced(t *testing.T) {
	service := func(name, condition, ports string) string {
		return fmt.Sprintf(`{"spec":{"Name":%q,"EndpointSpec":{"Ports":[%s]},"TaskTemplate":{"RestartPolicy":{"Condition":%q},`+
			`"ContainerSpec":{"Labels":{"io.minictl.own-names":"true"}}}}}`, name, ports, condition)
	}
	stored := map[string]string{
		"service/1": service("web", "none", `{"TargetPort":80}`),
		"service/2": service("api", "any", `{"TargetPort":80}`),
		"service/3": service("worker", "none", ""),
	}

	got, plan := migrateRecords(t, announceReturningServers, stored)
	wantTrees(t, got, stored)
	if !strings.Contains(fmt.Sprint(plan), "The replicas of web come back") {
		t.Errorf("the plan is %q", plan)
	}
}
