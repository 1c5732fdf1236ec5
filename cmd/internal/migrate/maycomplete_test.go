package migrate

import (
	"fmt"
	"testing"
)

func TestPossibleOneShotsAreMarkedWithTheirTasks(t *testing.T) {
	const (
		exposed  = `{"Config":{"ExposedPorts":{"80/tcp":{}}}}`
		bound    = `{"Config":{"ExposedPorts":{"80/tcp":{}}},"HostConfig":{"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1"}]}}}`
		disabled = `{"Test":["NONE"]}`
	)
	for name, c := range map[string]struct {
		restart, options, check, ports string
		isMarked                       bool
	}{
		"exposed":         {"none", exposed, "null", "", true},
		"check disabled":  {"on-failure", "", disabled, "", true},
		"always restarts": {"any", exposed, "null", "", false},
		"checked":         {"none", exposed, `{"Test":["CMD","true"]}`, "", false},
		"published":       {"none", "", disabled, `{"TargetPort":80}`, false},
		"on one address":  {"none", bound, "null", "", false},
		"neither":         {"none", "", "null", "", false},
	} {
		records := func(label string) map[string]string {
			template := fmt.Sprintf(`{"RestartPolicy":{"Condition":%q},"ContainerSpec":{"Healthcheck":%s,`+
				`"Labels":{"io.minictl.own-names":"true","io.minictl.run-options":%q%s}}}`, c.restart, c.check, c.options, label)
			endpoint := `{"Ports":[` + c.ports + `]}`
			all := recordsWithSpec(`{"TaskTemplate":` + template + `,"EndpointSpec":` + endpoint + `}`)
			all["task/1"] = `{"spec":` + template + `,"endpoint":{"Spec":` + endpoint + `}}`
			return all
		}

		t.Run(name, func(t *testing.T) {
			want := records("")
			if c.isMarked {
				want = records(`,"io.minictl.may-complete":"true"`)
			}
			got, _ := migrateRecords(t, markPossibleOneShots, records(""))
			wantTrees(t, got, want)
		})
	}
}
