package compose_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
	"github.com/minictl/minictl/cmd/internal/cli/compose"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// testdata/flags.txt has the verbs and flags that the help of docker compose 2.40 lists.
func TestEveryVerbAndFlagIsKnown(t *testing.T) {
	text, err := os.ReadFile("testdata/flags.txt")
	if err != nil {
		t.Fatal(err)
	}

	root := compose.NewCommand(console.New(io.NopCloser(strings.NewReader("")), io.Discard, io.Discard))
	for line := range strings.Lines(string(text)) {
		verb, flags, _ := strings.Cut(strings.TrimSpace(line), ":")
		cmd, _, _ := root.Find([]string{verb})
		if cmd.Name() != verb {
			t.Errorf("there is no %s", verb)
			continue
		}

		for flag := range strings.SplitSeq(flags, ",") {
			long, short, _ := strings.Cut(strings.TrimPrefix(flag, " --"), " -")
			if f := cmd.Flags().Lookup(long); long != "" && !cmd.DisableFlagParsing && (f == nil || f.Shorthand != short) {
				t.Errorf("%s lacks%s", verb, flag)
			}
		}
	}
}

// folder makes a project's folder the working directory.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "shop")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}

	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	return dir
}

// withoutStacks is a daemon that knows no release, and no copies of volumes.
func withoutStacks(t *testing.T) *clitest.Daemon {
	t.Helper()
	d := clitest.Start(t)
	d.Handle("GET /cluster/stacks", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/stacks/{name}", clitest.JSON(200, `{}`))
	d.Handle("GET /cluster/stacks/{name}/dependencies", clitest.JSON(200, `{}`))
	d.Handle("GET /cluster/stacks/{name}/variables", clitest.JSON(200, `{}`))
	d.Handle("GET /copies/status", clitest.JSON(200, `[]`))
	return d
}

// shop is a daemon with the services web and db of stack deploy.
func shop(t *testing.T) *clitest.Daemon {
	t.Helper()
	d := withoutStacks(t)
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[
		{"Service": {"ID": "w", "Spec": {"Name": "shop_web", "Mode": {"Global": {}}, "TaskTemplate": {"ContainerSpec": {}}}}},
		{"Service": {"ID": "d", "Spec": {"Name": "shop_db", "Mode": {"Replicated": {"Replicas": 1}},
			"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "shop_data"}]}}}}}]`))
	d.Handle("GET /nodes", clitest.JSON(200, `[{"ID": "n", "Description": {"Hostname": "h3"}, "Status": {"State": "down"}}]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[{"ID": "t", "ServiceID": "d", "Slot": 1, "NodeID": "n", "Spec": {"ContainerSpec": {}},
		"Status": {"State": "running", "ContainerStatus": {"ContainerID": "c"}}}]`))
	return d
}

func TestRefusals(t *testing.T) {
	folder(t, nil)
	for line, want := range map[string]string{
		"ps":                             "minictl compose -p NAME",
		"-p ../x down":                   "invalid project name",
		"up -d --exit-code-from db":      "leave out --detach",
		"up --no-recreate -V":            "--no-recreate is incompatible",
		"--dry-run -p shop exec db true": "--dry-run is not supported",
		"watch":                          "compose watch is not supported: run minictl compose up -d",
		"config --hash web":              "--hash is not supported",
		"-p shop logs wbe":               "no such service: wbe: did you mean web?",
		"-p shop logs --index 1":         "--index needs exactly one service",
		"-p shop logs --index 2 db":      "service db has no replica 2",
		"-p shop logs --since noon":      `invalid --since "noon"`,
		"-p shop logs --tail few":        `invalid --tail "few"`,
		"-p shop exec db true":           "db-1 is on h3, which is down",
		"-p shop cp a db:/a":             "Nothing was copied",
		"-p shop stop -t 60":             "raise its stop_grace_period",
		"-p shop down -t 60":             "raise its stop_grace_period",
		"-p shop down --rmi some":        "use local or all",
		"-p shop scale web=2":            "web is global or a job",
		"-p shop scale db=2":             "would find volume shop_data empty",
		"-p shop scale db":               "want SERVICE=REPLICAS",
	} {
		d := shop(t)
		if r := clitest.Run(t, d, strings.Fields("compose "+line)...); r.Code != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%s: %+v", line, r)
		}
		for _, request := range d.Requests() {
			if !strings.HasPrefix(request, "GET ") {
				t.Errorf("%s: %s", line, request)
			}
		}
	}
}

func TestDryRunChangesNothing(t *testing.T) {
	for _, line := range []string{"--dry-run stop", "restart --dry-run", "--dry-run kill", "--dry-run rm -sf", "--dry-run down -v --rmi all"} {
		d := shop(t)
		d.Handle("POST /cluster/operations", func(w http.ResponseWriter, r *http.Request) {
			var req api.StackOperation
			if err := json.NewDecoder(r.Body).Decode(&req); err != nil || !req.DryRun || !slices.Contains(req.Services, "shop_db") {
				t.Errorf("%s asks for %+v: %v", line, req, err)
			}
			fmt.Fprint(w, `{"Rollout": {"State": "deployed", "Services": [{"Service": "shop_db", "Begun": true, "Done": true}]}}`)
		})

		r := clitest.Run(t, d, strings.Fields("compose -p shop "+line)...)
		others := slices.DeleteFunc(d.Requests(), func(request string) bool { return strings.HasPrefix(request, "GET ") })
		if !strings.Contains(r.Err, "DRY-RUN MODE -  Service shop_db") || !slices.Equal(others, []string{"POST /cluster/operations"}) {
			t.Errorf("%s: %+v after %q", line, r, d.Requests())
		}
	}
}

func TestProjectOfDockerCompose(t *testing.T) {
	for _, rollouts := range []int{200, 503} { // the host need be in no cluster
		d := clitest.Start(t)
		d.Handle("GET /cluster/rollouts", clitest.JSON(rollouts, `[]`))
		d.Handle("GET /containers/json", clitest.JSON(200, `[{"Labels": {"com.docker.compose.project": "shop"}}]`))

		for _, line := range []string{"-p shop ps", "-p shop logs", "-p shop down -v", "ls"} {
			if r := clitest.Run(t, d, strings.Fields("compose "+line)...); !strings.Contains(r.Err, "docker compose runs") {
				t.Errorf("%s: %+v", line, r)
			}
		}
	}
}

func TestLogsArePrefixed(t *testing.T) {
	d := shop(t)
	d.Handle("GET /cluster/logs", clitest.JSON(200, `{"Service": "shop_db", "Slot": 1, "Time": "T1", "Text": "aGFs"}
		{"Service": "shop_web", "Host": "h", "Time": "T2", "Text": "dXAK"}
		{"Missing": "node h3 is not available"}
		{"Service": "shop_db", "Slot": 1, "Time": "T3", "Text": "Zgo="}
		{"Service": "shop_db", "Slot": 1, "Exited": 3}
		{"Service": "shop_new", "Slot": 1, "Time": "T4", "Text": "ZW5k"}`))

	for line, want := range map[string]string{
		"compose -p shop logs":                    "web-h  | up\ndb-1   | half\ndb-1 exited with code 3\nnew-1  | end\n",
		"stack logs -t --no-log-prefix shop":      "T2 up\nT1 half\ndb-1 exited with code 3\nT4 end\n",
		"compose -p shop --ansi always logs -n 5": "\x1b[36mweb-h  | \x1b[0mup\n\x1b[33mdb-1   | \x1b[0mhalf\n",
	} {
		if r := clitest.Run(t, d, strings.Fields(line)...); !strings.HasPrefix(r.Out, want) || !strings.Contains(r.Err, "node h3 is not available") {
			t.Errorf("%s: %q, %s", line, r.Out, r.Err)
		}
	}
}

func TestConfigAndCompletion(t *testing.T) {
	dir := folder(t, map[string]string{".env": "TAG=1\n", "web.env": "COST='5$'\n", "compose.yaml": `
services:
  web: {image: "web:${TAG:-0}", env_file: web.env, volumes: ["./site:/www"], depends_on: [db]}
  db: {build: ., volumes: ["data:/data"]}
  debug: {image: busybox, profiles: [tools]}
volumes: {data: {}, unused: {}}`})

	for line, want := range map[string]string{
		"compose config":                           "COST: 5$$\n    image: web:1\n",
		"compose config web":                       "source: " + filepath.Join(dir, "site") + "\n",
		"compose config debug":                     "image: busybox",
		"compose config --format json":             `"name": "shop"`,
		"compose config --no-interpolate":          "web:${TAG:-0}",
		"compose config --variables":               "TAG                 false               0",
		"compose config --services":                "db\nweb\n",
		"compose config --images":                  "shop-db\nweb:1\n",
		"compose config --profiles":                "tools\n",
		"compose --all-resources config --volumes": "data\nunused\n",
		"__complete compose logs db d":             "debug\n:4\n",
		"__complete compose -p shop restart d":     "db\n:4\n",
		"__complete compose cp w":                  "web:\n",
	} {
		args := strings.Fields(line)
		d := shop(t)
		if args[0] == "__complete" { // cobra wants that word first
			args = append([]string{args[0], "--host", d.Host}, args[1:]...)
		}
		if r := clitest.Run(t, d, args...); !strings.Contains(r.Out, want) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func TestBuildHasAllTagsAndFlags(t *testing.T) {
	folder(t, map[string]string{"compose.yaml": "services: {web: {build: {dockerfile_inline: FROM scratch, tags: ['web:2']}}}"})
	d := shop(t)
	d.Handle("POST /build", clitest.JSON(200, ``))
	d.Handle("POST /images/{name}/tag", clitest.JSON(201, ``))

	r := clitest.Run(t, d, "compose", "build", "--no-cache")
	d.Find(t, "POST", "/images/web:2/tag") // which hands the tag over to the daemon
	if q := d.Find(t, "POST", "/build").Query; r.Code != 0 || strings.Join(q["t"], " ") != "shop-web web:2" || q.Get("nocache") == "" {
		t.Errorf("%+v after %v", r, q)
	}
}
