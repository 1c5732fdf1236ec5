package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// serviceRoutes are those that need a cluster.
func serviceRoutes() []apiRoute {
	return []apiRoute{
		{"GET", "/services", false, nil, ""},
		{"POST", "/services/create", true, nil, ""},
		{"GET", "/services/ID", false, nil, "web"},
		{"POST", "/services/ID/update?version=0", true, []string{"version"}, "web"},
		{"POST", "/services/ID/rebalance", false, nil, ""},
		{"GET", "/nodes/ID/evacuation", false, nil, ""},
		{"POST", "/nodes/ID/evacuation", false, nil, ""},
		{"POST", "/services/ID/trigger", false, nil, ""},
		{"POST", "/services/ID/bind", true, nil, "web"},
		{"GET", "/cluster/bindings", false, []string{"service"}, ""},
		{"GET", "/cluster/jobs", false, nil, ""},
		{"GET", "/cluster/rollouts", false, []string{"filters"}, ""},
		{"POST", "/cluster/verdicts", true, nil, ""},
		{"GET", "/cluster/logs?stdout=1&stack=nosuch", false, []string{"service", "slot", "node", "tail", "since"}, ""},
		{"GET", "/cluster/routes", false, []string{"filters"}, ""},
		{"GET", "/cluster/routes/logs?stdout=1", false, []string{"tail", "since"}, ""},
		{"POST", "/cluster/probes", true, nil, ""},
		{"GET", "/cluster/edge", false, nil, ""},
		{"PUT", "/cluster/routes/maintenance", true, nil, ""},
		{"PUT", "/cluster/edge", true, nil, ""},
		{"GET", "/cluster/edge/ca", false, nil, ""},
		{"GET", "/cluster/dns", false, nil, ""},
		{"POST", "/cluster/dns", true, nil, ""},
		{"PUT", "/cluster/dns/withdrawals/ID", false, nil, ""},
		{"DELETE", "/cluster/dns/withdrawals/ID", false, nil, ""},
		{"GET", "/cluster/stacks", false, nil, ""},
		{"GET", "/cluster/stacks/ID", false, nil, ""},
		{"GET", "/cluster/stacks/ID/builds", false, nil, "shop"},
		{"POST", "/cluster/relocation", true, nil, ""},
		{"POST", "/cluster/rebalance-plan", true, nil, ""},
		{"GET", "/cluster/stacks/ID/dependencies", false, nil, "shop"},
		{"POST", "/cluster/stacks/ID/secret-names", true, nil, "shop"},
		{"POST", "/cluster/stacks/ID/check", true, nil, "shop"},
		{"POST", "/cluster/operations", true, nil, ""},
		{"GET", "/cluster/operations/ID", false, nil, ""},
		{"GET", "/cluster/stacks/ID/users", false, nil, "shop"},
		{"GET", "/cluster/stacks/ID/files", false, nil, "shop"},
		{"GET", "/cluster/stacks/ID/changes", false, nil, "shop"},
		{"GET", "/cluster/stacks/ID/variables", false, []string{"values"}, "shop"},
		{"POST", "/cluster/stacks/ID/variables", true, nil, "shop"},
		{"PUT", "/cluster/stacks/ID/protection", true, nil, "shop"},
		{"GET", "/cluster/images/base", false, []string{"tag"}, ""},
		{"POST", "/cluster/stacks/ID/limits", true, nil, "shop"},
		{"POST", "/cluster/images/outdated", true, nil, ""},
		{"GET", "/cluster/images/upload", false, []string{"image"}, ""},
		{"POST", "/cluster/images/upload", false, []string{"tag", "base", "flatten"}, ""},
		{"POST", "/cluster/images/join", false, []string{"tag", "current", "dryRun"}, ""},
		{"POST", "/cluster/oneoffs", true, nil, ""},
		{"PUT", "/cluster/stacks/ID/claim", true, nil, "shop"},
		{"POST", "/cluster/stacks/ID/host", true, nil, "shop"},
		{"DELETE", "/cluster/stacks/ID/claim", false, []string{"token"}, ""},
		{"POST", "/cluster/stacks/ID/releases", true, nil, "shop"},
		{"DELETE", "/cluster/stacks/ID", false, []string{"site"}, ""},
		{"POST", "/cluster/role", true, nil, ""},
		{"POST", "/volumes/move", true, nil, ""},
		{"GET", "/copies?volume=nosuch", false, []string{"volume"}, ""},
		{"DELETE", "/copies?volume=nosuch", false, []string{"from", "at", "id"}, ""},
		{"GET", "/copies/status", false, nil, ""},
		{"GET", "/copies/export?volume=nosuch", false, []string{"from", "at", "id"}, ""},
		{"GET", "/backups", false, nil, ""},
		{"GET", "/backups/contents", false, nil, ""},
		{"GET", "/backups/setting", false, nil, ""},
		{"POST", "/backups/setting", true, nil, ""},
		{"DELETE", "/backups/setting", false, nil, ""},
		{"POST", "/backups/create", false, nil, ""},
		{"POST", "/backups/remove", true, nil, ""},
		{"POST", "/backups/check", true, nil, ""},
		{"POST", "/backups/restore/plan", true, nil, ""},
		{"POST", "/backups/restore", true, nil, ""},
		{"POST", "/copies/create", true, nil, ""},
		{"POST", "/copies/schedule", true, nil, ""},
		{"POST", "/copies/restore/plan", true, nil, ""},
		{"POST", "/copies/reflinks", true, nil, ""},
		{"POST", "/copies/handover/plan", true, nil, ""},
		{"POST", "/copies/handover", true, nil, ""},
		{"POST", "/copies/restore", true, nil, ""},
		{"GET", "/nodes/ID/volumes", false, nil, "host1"},
		{"GET", "/services/ID/logs?stdout=1", false, []string{"tail", "since"}, "web"},
		{"DELETE", "/services/ID", false, nil, ""},
		{"GET", "/tasks", false, nil, ""},
		{"GET", "/tasks/ID", false, nil, ""},
		{"GET", "/tasks/ID/logs?stdout=1", false, []string{"tail", "since"}, ""},
		{"GET", "/secrets", false, nil, ""},
		{"POST", "/secrets/create", true, nil, ""},
		{"GET", "/secrets/ID", false, nil, ""},
		{"POST", "/secrets/ID/update?version=0", true, []string{"version"}, ""},
		{"GET", "/secrets/ID/replacement", false, nil, ""},
		{"POST", "/secrets/ID/replacement", true, nil, ""},
		{"DELETE", "/secrets/ID", false, nil, ""},
		{"GET", "/configs", false, nil, ""},
		{"POST", "/configs/create", true, nil, ""},
		{"GET", "/configs/ID", false, nil, ""},
		{"POST", "/configs/ID/update?version=0", true, []string{"version"}, ""},
		{"GET", "/configs/ID/replacement", false, nil, ""},
		{"POST", "/configs/ID/replacement", true, nil, ""},
		{"DELETE", "/configs/ID", false, nil, ""},
		{"GET", "/cluster/alerts", false, nil, ""},
		{"POST", "/cluster/alerts", true, nil, ""},
		{"POST", "/cluster/alerts/ID/test", false, nil, ""},
		{"DELETE", "/cluster/alerts/ID", false, nil, ""},
		{"PUT", "/cluster/silence/ID", true, nil, ""},
		{"PUT", "/cluster/silence", true, nil, ""},
		{"GET", "/cluster/stats", false, []string{"since", "until"}, ""},
		{"GET", "/cluster/usage", false, nil, ""},
		{"GET", "/cluster/exits", false, []string{"since"}, ""},
		{"GET", "/cluster/history", false, nil, ""},
	}
}

// badTasks returns invalid fragments of a service spec, including lists with null elements.
func badTasks() []string {
	image := `"ContainerSpec":{"Image":"busybox","Args":["true"]`
	return []string{
		`"TaskTemplate":null`, `"TaskTemplate":{"ContainerSpec":null}`, `"TaskTemplate":{` + image + `,"Secrets":[null]}}`, `"TaskTemplate":{` + image + `,"Configs":[null]}}`,
		`"TaskTemplate":{` + image + `,"Secrets":[{"SecretID":"x","SecretName":"x","File":null}]}}`, `"TaskTemplate":{` + image + `,"Configs":[{"ConfigID":"x","ConfigName":"x"}]}}`,
		`"TaskTemplate":{` + image + `,"Ulimits":[null]}}`, `"TaskTemplate":{` + image + `,"Mounts":[null,{}]}}`, `"TaskTemplate":{` + image + `,"Mounts":[{"Type":"volume","Target":"rel"}]}}`,
		`"TaskTemplate":{` + image + `,"Hosts":["","x"],"Env":["=",""],"StopSignal":"NOPE","StopGracePeriod":-1}}`, `"TaskTemplate":{` + image + `,"Healthcheck":{"Test":["X"],"Interval":-5}}}`,
		`"TaskTemplate":{` + image + `},"Placement":{"Constraints":["x","=="," "],"Preferences":[null,{"Spread":null}],"Platforms":[null]}}`,
		`"TaskTemplate":{` + image + `},"Placement":{"Preferences":[{"Spread":null}],"MaxReplicas":18446744073709551615}}`,
		`"TaskTemplate":{` + image + `},"Resources":{"Reservations":{"GenericResources":[null,{}]},"Limits":null}}`, `"TaskTemplate":{` + image + `},"Resources":{"Limits":{"NanoCPUs":-1,"MemoryBytes":1}}}`,
		`"TaskTemplate":{` + image + `},"Networks":[null]}`, `"TaskTemplate":{` + image + `},"Networks":[{"Target":"nosuch"}]}`, `"TaskTemplate":{` + image + `},"RestartPolicy":{"Condition":"x","Delay":-1,"Window":-1}}`,
		`"TaskTemplate":{` + image + `},"LogDriver":{"Name":"nosuch"}}`, `"TaskTemplate":{"PluginSpec":{}}`, `"TaskTemplate":{` + image + `},"Runtime":"x"}`,
		`"TaskTemplate":{` + image + `}},"Mode":{"Replicated":{"Replicas":null}}`, `"TaskTemplate":{` + image + `}},"Mode":{"Replicated":{},"Global":{}}`, `"TaskTemplate":{` + image + `}},"Mode":{"ReplicatedJob":{"MaxConcurrent":0,"TotalCompletions":null}}`,
		`"TaskTemplate":{` + image + `}},"Mode":{"Replicated":{"Replicas":18446744073709551615}}`, `"TaskTemplate":{` + image + `}},"Mode":{"ReplicatedJob":{"MaxConcurrent":18446744073709551615,"TotalCompletions":18446744073709551615}}`,
		`"TaskTemplate":{` + image + `}},"EndpointSpec":{"Mode":"x"}`, `"TaskTemplate":{` + image + `}},"EndpointSpec":{"Ports":[null]}`, `"TaskTemplate":{` + image + `}},"EndpointSpec":{"Ports":[{"TargetPort":99999,"PublishedPort":4294967295}]}`,
		`"TaskTemplate":{` + image + `}},"UpdateConfig":{"Order":"x"}`, `"TaskTemplate":{` + image + `}},"UpdateConfig":{"Monitor":-1,"Delay":-1,"MaxFailureRatio":7}`,
		`"TaskTemplate":{` + image + `,"Hostname":"{{.Nope}}","Env":["A={{"]}}`,
	}
}

// TestBadServices checks that invalid services are refused, and that any that are accepted do not crash the leader's
// reconcile loop.
func TestBadServices(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustDocker("swarm", "init")
	h.MustDocker("service", "create", "--quiet", "--detach", "--name", "web", "busybox", "sleep", "600")
	b := &badClient{t: t, h: h}
	for _, r := range serviceRoutes() {
		b.route(r)
	}

	for _, fragment := range badTasks() {
		code, text := b.ask("POST", "/services/create", "application/json", `{"Name":"bad",`+fragment+`}`)
		dockers := strings.Contains(text, "rpc error: code = Unknown") || strings.HasPrefix(text, `{"message":"network `) // 500 there, too
		if code >= 500 && code != http.StatusNotImplemented && !dockers {
			t.Errorf("%s: %d %s", fragment, code, clipped(text))
		}
		if code == http.StatusCreated {
			l.Eventually(soon, func() error { // by then it has been looked at
				if _, text := b.ask("GET", "/tasks", "", ""); !strings.Contains(text, `"Slot"`) {
					return errf("no tasks: %s", clipped(text))
				}
				return nil
			})
			b.try("DELETE", "/services/bad", "", "")
		}
	}

	l.Eventually(soon, func() error {
		if out := h.MustDocker("service", "ls", "--format", "{{.Name}} {{.Replicas}}"); out != "web 1/1\n" {
			return errf("services: %s", out)
		}
		return nil
	})
	log, err := os.ReadFile(filepath.Join(h.Dir(), "daemon.log"))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(log), "panic") {
		t.Errorf("in the daemon's log: %s", log)
	}
}
