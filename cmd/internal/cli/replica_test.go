package cli_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestReplicasAreFoundOnTheirHosts(t *testing.T) {
	const spec = `"Spec": {"ContainerSpec": {"Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}}}`
	const agent = `"ServiceID": "a",
		"Spec": {"ContainerSpec": {"Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "agent"}}}`
	const named = `"Spec": {"ContainerSpec": {"Labels": {"` + api.LabelRunOptions + `": "{\"Name\": \"db\"}"}}}`
	far := clitest.Start(t)
	far.Handle("GET /containers/0123456789abcdef/json", clitest.JSON(200, `{"Name": "far"}`))
	far.Handle("GET /containers/a2/json", clitest.JSON(200, `{"Name": "global"}`))
	far.Handle("GET /containers/n1/json", clitest.JSON(200, `{"Name": "named"}`))

	d := manager(t, map[string]*clitest.Daemon{"h2": far})
	d.Handle("GET /containers/shop-db-2/json", clitest.JSON(200, `{"Name": "local"}`))
	d.Handle("GET /services", clitest.JSON(200, `[{"Spec": {"Name": "shop_db", "Labels": {"com.docker.stack.namespace": "shop"}}}]`))
	d.Handle("GET /containers/{ref}/json", func(w http.ResponseWriter, r *http.Request) {
		noSuchContainer(r.PathValue("ref"))(w, r)
	})
	d.Handle("GET /nodes", clitest.JSON(200, `[{"ID": "h2", "Description": {"Hostname": "west"}}, {"ID": "h3", "Description": {"Hostname": "east"}}]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[
		{`+agent+`, "NodeID": "h2", "Status": {"ContainerStatus": {"ContainerID": "a2"}}},
		{`+agent+`, "NodeID": "h3", "Status": {"ContainerStatus": {"ContainerID": "db3"}}},
		{`+named+`, "Slot": 1, "NodeID": "h2", "Status": {"ContainerStatus": {"ContainerID": "n1"}}},
		{`+spec+`, "Slot": 1, "NodeID": "h3", "Status": {"ContainerStatus": {"ContainerID": "aaaaaaaaaaaa1"}}},
		{`+spec+`, "ID": "t1", "Slot": 1, "NodeID": "h2", "DesiredState": "running",
			"Status": {"ContainerStatus": {"ContainerID": "0123456789abcdef"}}},
		{`+spec+`, "Slot": 2, "NodeID": "h3", "Status": {"ContainerStatus": {"ContainerID": "aaaaaaaaaaaa2"}}}]`))

	for ref, want := range map[string]string{
		"0123456789ab": "far\n", "shop-db-1": "far\n", "shop_db_1": "far\n", "shop_db.1": "far\n",
		"shop_db.1.t1": "far\n", "shop_db.1.t2": "no such object",
		"db": "named\n", "shop-agent-2": "global\n", "shop_agent.west": "global\n",
		"shop-db-2": "local\n", "shop-db-3": "no such object", "aaaaaaaaaaaa": "several replicas",
	} {
		if r := clitest.Run(t, d, "inspect", "-f", "{{.Name}}", ref); !strings.Contains(r.Out+r.Err, want) {
			t.Errorf("%s: %+v", ref, r)
		}
	}
}

func TestOnlyLastingReplicasAreStoppedOnTheirHosts(t *testing.T) {
	const task = `"NodeID": "h2", "Spec": {"ContainerSpec": {"Labels": {
		"com.docker.compose.project": "shop", "com.docker.compose.service": "db", "` + api.LabelOwnNames + `": "true"}}}`

	for _, verb := range []string{"stop", "start", "restart", "kill", "pause", "unpause"} {
		needsLasting := !strings.HasSuffix(verb, "pause")
		far := clitest.Start(t)
		far.Handle("POST /containers/{id}/"+verb, clitest.Empty(204))

		d := manager(t, map[string]*clitest.Daemon{"h2": far})
		d.Handle("POST /containers/{ref}/"+verb, func(w http.ResponseWriter, r *http.Request) {
			noSuchContainer(r.PathValue("ref"))(w, r)
		})
		d.Handle("GET /nodes", clitest.JSON(200, `[]`))
		d.Handle("GET /tasks", clitest.JSON(200, `[
			{`+task+`, "Slot": 1, "Labels": {"`+api.LabelLasting+`": "true"}, "Status": {"ContainerStatus": {"ContainerID": "lasting"}}},
			{`+task+`, "Slot": 2, "Status": {"ContainerStatus": {"ContainerID": "replaced"}}}]`))

		if r := clitest.Run(t, d, verb, "shop-db-1"); r.Code != 0 || r.Out != "shop-db-1\n" {
			t.Errorf("%s: %+v", verb, r)
		}
		far.Find(t, "POST", "/containers/lasting/"+verb)

		r := clitest.Run(t, d, verb, "shop-db-2")
		isRefused := r.Code == 1 && strings.Contains(r.Err, "compose -p shop "+verb+" db")
		isSent := strings.Contains(strings.Join(far.Requests(), " "), "/replaced/")
		if isRefused != needsLasting || isSent == needsLasting {
			t.Errorf("%s on a replica that does not last: %+v after %q", verb, r, far.Requests())
		}
	}
}

func TestStartOfAPrunedReplicaNamesTheWayOut(t *testing.T) {
	far := clitest.Start(t)
	far.Handle("POST /containers/db1/start", noSuchContainer("db1"))

	d := manager(t, map[string]*clitest.Daemon{"h2": far})
	d.Handle("POST /containers/shop-db-1/start", noSuchContainer("shop-db-1"))
	d.Handle("GET /containers/shop-db-1/json", noSuchContainer("shop-db-1"))
	d.Handle("GET /services", clitest.JSON(200, `[{"Spec": {"Name": "shop_db", "Labels": {"com.docker.stack.namespace": "shop"}}}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"NodeID": "h2", "Slot": 1, "Status": {"ContainerStatus": {"ContainerID": "db1"}},
		"Labels": {"`+api.LabelLasting+`": "true"},
		"Spec": {"ContainerSpec": {"Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}}}}]`))

	if r := clitest.Run(t, d, "start", "shop-db-1"); r.Code != 1 || strings.Count(r.Err, "compose -p shop start db") != 1 {
		t.Errorf("%+v", r)
	}
}

// --force hides that this host has no such container.
func TestForcedRemovalFollowsAReplica(t *testing.T) {
	far := clitest.Start(t)
	far.Handle("DELETE /containers/db1", clitest.Empty(204))

	d := manager(t, map[string]*clitest.Daemon{"h2": far})
	d.Handle("DELETE /containers/shop-db-1", noSuchContainer("shop-db-1"))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"NodeID": "h2", "Slot": 1, "Status": {"ContainerStatus": {"ContainerID": "db1"}},
		"Spec": {"ContainerSpec": {"Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}}}}]`))

	if r := clitest.Run(t, d, "rm", "-f", "shop-db-1"); r.Code != 0 || r.Out != "shop-db-1\n" {
		t.Errorf("%+v", r)
	}
	far.Find(t, "DELETE", "/containers/db1")
}

func TestComposeKillIncludesOneOffs(t *testing.T) {
	for line, want := range map[string]int{"kill": 1, "kill -s HUP": 1, "kill web": 1, "kill db": 0, "kill --dry-run": 0, "stop": 0} {
		far := clitest.Start(t)
		far.Handle("GET /containers/json", clitest.JSON(200, `[
			{"Id": "live", "Names": ["/live"], "State": "running", "Labels": {"com.docker.compose.service": "web"}},
			{"Id": "over", "Names": ["/over"], "State": "exited", "Labels": {"com.docker.compose.service": "web"}}]`))
		far.Handle("POST /containers/live/kill", clitest.JSON(204, ``))

		d := manager(t, map[string]*clitest.Daemon{"h2": far})
		d.Handle("GET /nodes", clitest.JSON(200, `[{"ID": "h2", "Status": {"State": "ready"}}]`))
		d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[]`))
		d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{}`))
		d.Handle("GET /cluster/stacks/shop/dependencies", clitest.JSON(200, `{}`))
		d.Handle("GET /tasks", clitest.JSON(200, `[]`))

		r := clitest.Run(t, d, strings.Fields("compose -p shop "+line)...)
		if r.Code != 0 || strings.Count(strings.Join(far.Requests(), " "), "/kill") != want {
			t.Errorf("%s: %+v after %q", line, r, far.Requests())
		}
	}
}

// The words are those of a missing container, but the daemon means another one, such as the one whose network is shared.
func TestOnlyAMissingContainerIsFollowed(t *testing.T) {
	d := manager(t, nil)
	d.Handle("POST /containers/db/start", clitest.Fail(404, "No such container: db-proxy"))
	d.Handle("GET /services", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", func(http.ResponseWriter, *http.Request) { t.Error("the client looks for a replica") })

	if r := clitest.Run(t, d, "start", "db"); r.Code != 1 || !strings.Contains(r.Err, "db-proxy") {
		t.Errorf("%+v", r)
	}
}

func noSuchContainer(ref string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.CodeHeader, string(api.CodeNoSuchContainer))
		clitest.Fail(404, "No such container: "+ref)(w, r)
	}
}
