package compose_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestExitCodesWithNothingDeployed(t *testing.T) {
	folder(t, map[string]string{"compose.yaml": "services: {db: {image: one, pull_policy: never}}"})
	for code, lines := range [][]string{
		0: {
			"stop", "stop db", "-p shop stop db", "rm -f", "rm -sf db", "kill", "kill -s HUP", "restart", "pause", "unpause db", "down -v db",
			"logs", "logs -f", "logs db", "ps -q db", "top", "images", "stats --no-stream",
			"--compatibility --parallel 2 --no-ansi --verbose ps", "--dry-run ps", "--version",
			"build --parallel --force-rm --compress --provenance=false", "pull --no-parallel",
		},
		1: {"start", "start db", "stop typo", "logs typo", "exec db true", "wait db", "port db 80"},
	} {
		for _, line := range lines {
			d := withoutStacks(t)
			for _, path := range []string{"/cluster/rollouts", "/nodes", "/tasks"} {
				d.Handle("GET "+path, clitest.JSON(200, `[]`))
			}
			d.Handle("GET /cluster/logs", clitest.JSON(200, ``))

			r := clitest.Run(t, d, strings.Fields("compose "+line)...)
			hasOnlyRead := strings.Count(strings.Join(d.Requests(), ""), "GET ") == len(d.Requests())
			if r.Code != code || !hasOnlyRead {
				t.Errorf("%s: %+v after %q", line, r, d.Requests())
			}
		}
	}
}

func TestFollowerEndsWithEachLineOnce(t *testing.T) {
	const line = `{"Service": "shop_job", "Slot": 1, "Time": %q, "Text": %q}` + "\n"
	d := withoutStacks(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service": {"ID": "j", "Spec": {"Name": "shop_job"}}, "Wanted": 1, "Stopped": true}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"ServiceID": "j", "Slot": 1,
		"Status": {"State": "failed", "ContainerStatus": {"ContainerID": "c", "ExitCode": 3}}}]`))
	d.Handle("GET /cluster/logs", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("since") != "T2" {
			fmt.Fprintf(w, line, "T1", "YQo=")
		}
		fmt.Fprintf(w, line, "T2", "Ygo=")
		if r.FormValue("slot") == "" { // the follower lags behind
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
		fmt.Fprintf(w, line, "T2", "Ywo=")
	})

	r := clitest.Run(t, d, "compose", "-p", "shop", "logs", "-f", "--no-log-prefix")
	if r.Code != 0 || r.Out != "a\nb\nc\njob-1 exited with code 3\n" {
		t.Errorf("%+v", r)
	}
}

func TestRunningServicesAreLeftAlone(t *testing.T) {
	for _, tt := range []struct{ service, line, want string }{
		{"renamed", "down -v --remove-orphans renamed", "Not deployed: renamed"},
		{"db", "up -d -t 120", "raise its stop_grace_period"},
	} {
		folder(t, map[string]string{"compose.yaml": "services: {" + tt.service + ": {image: one}}"})
		d := withoutStacks(t)
		d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Wanted": 1, "Running": 1,
			"Service": {"Spec": {"Name": "shop_db", "TaskTemplate": {"ContainerSpec": {}}}}}]`))

		r := clitest.Run(t, d, strings.Fields("compose "+tt.line)...)
		if requests := d.Requests(); !strings.Contains(r.Err, tt.want) || strings.Count(strings.Join(requests, ""), "GET ") != len(requests) {
			t.Errorf("%s: %+v after %q", tt.line, r, requests)
		}
	}
}

func TestRestartNamesWhatItLeavesOut(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service": {"ID": "m", "Spec": {"Name": "shop_migrate"}}, "Wanted": 1, "Completed": 1}]`))
	d.Handle("GET /cluster/stacks/", clitest.JSON(200, `{}`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[]`))

	if r := clitest.Run(t, d, "compose", "-p", "shop", "restart"); r.Code != 0 || !strings.Contains(r.Err, "-p shop restart migrate\n") {
		t.Errorf("%+v", r)
	}
}

func TestStartSaysThatAServiceHasNoReplicas(t *testing.T) {
	d := withoutStacks(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[
		{"Service": {"ID": "d", "Spec": {"Name": "shop_db", "Mode": {"Replicated": {"Replicas": 1}}}}},
		{"Service": {"ID": "w", "Spec": {"Name": "shop_web", "Mode": {"Replicated": {"Replicas": 0}}}}}]`))
	d.Handle("POST /cluster/operations", clitest.JSON(200, `{"Rollout": {"State": "deployed", "Services": [
		{"Service": "shop_db", "Begun": true, "Done": true}, {"Service": "shop_web", "Begun": true, "Done": true}]}}`))

	const want = " Service shop_db  Starting\n Service shop_db  Started\n Service shop_web  Skipped: it is scaled to 0\n"
	if r := clitest.Run(t, d, "compose", "-p", "shop", "start"); r.Code != 0 || r.Err != want {
		t.Errorf("%+v", r)
	}
}

func TestStoppedReplicaIsListedWithItsVolume(t *testing.T) {
	d := withoutStacks(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service": {"ID": "d", "Spec": {"Name": "shop_db"}}}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[{"ID": "old", "Description": {"Hostname": "h1"}}, {"ID": "new", "Description": {"Hostname": "h2"}}]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"ID": "t", "ServiceID": "d", "Slot": 1, "NodeID": "old", "Status": {"State": "shutdown"},
		"Spec": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "shop_data"}]}}}]`))
	d.Handle("GET /cluster/bindings", clitest.JSON(200, `[{"Replica": "shop_db.1", "Volume": "shop_data", "NodeID": "new", "Status": "bound"}]`))

	if r := clitest.Run(t, d, "compose", "-p", "shop", "ps", "-a", "--format", "{{.State}} {{.Host}}"); r.Out != "exited h2\n" {
		t.Errorf("%+v", r)
	}
}

func TestStackRemoveLeavesTheWaitToTheLeader(t *testing.T) {
	d := withoutStacks(t)
	d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{"WritesHome": true}`))
	for _, path := range []string{"/services", "/networks", "/secrets", "/configs"} {
		d.Handle("GET "+path, clitest.JSON(200, `[]`))
	}
	d.Handle("POST /cluster/operations", clitest.JSON(200, `{"Rollout": {"State": "failed", "Error": "on h2: no answer"}}`))

	if r := clitest.Run(t, d, "stack", "rm", "blog"); r.Code != 0 {
		t.Errorf("a stack without a host's paths has waited: %+v", r)
	}
	if r := clitest.Run(t, d, "stack", "rm", "shop"); r.Code != 1 || !strings.Contains(r.Err, "on h2: no answer") {
		t.Errorf("%+v", r)
	}
}

func TestCrashOfAReplicaThatRunsAgain(t *testing.T) {
	var exits atomic.Int32
	d := clitest.Start(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service": {"ID": "w", "Spec": {"Name": "shop_web"}}, "Wanted": 1, "Running": 1}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `[{"ID": "t", "ServiceID": "w", "Slot": 1, "Status": {"State": "running", "ContainerStatus": {"ContainerID": "c"}},
			"Labels": {"io.minictl.exits": "{\"Count\": %d, \"Code\": 3, \"Err\": \"failed\"}"}}]`, exits.Add(1))
	})

	if r := clitest.Run(t, d, "compose", "-p", "shop", "wait", "web"); r.Code != 3 || r.Out != "container \"c\" exited with status code 3\n" {
		t.Errorf("%+v", r)
	}
}

func TestSignalsNeedNoQuorum(t *testing.T) {
	for line, isRefused := range map[string]bool{"kill -s HUP": false, "pause": false, "kill": true, "stop": true} {
		d := withoutStacks(t)
		for _, path := range []string{"/cluster/rollouts", "/nodes", "/tasks"} {
			d.Handle("GET "+path, clitest.JSON(200, `[]`))
		}
		d.Handle("GET /cluster/stacks/shop", func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("current") != "" {
				clitest.Fail(503, "no quorum")(w, r)
				return
			}
			clitest.JSON(200, `{}`)(w, r)
		})

		r := clitest.Run(t, d, strings.Fields("compose -p shop "+line)...)
		if strings.Contains(r.Err, "no quorum") != isRefused || (r.Code != 0) != isRefused {
			t.Errorf("%s: %+v", line, r)
		}
	}
}
