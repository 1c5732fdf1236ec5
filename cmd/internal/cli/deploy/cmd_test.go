package deploy_test

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

const anImage = `{"Id": "sha256:1111111111111111111111111111111111111111111111111111111111111111"}`

// lists are what a deploy reads of a cluster after the stack itself.
var lists = map[string]string{
	"/networks": `[{"Name": "shop_default", "Driver": "overlay", "Scope": "swarm", "EnableIPv4": true}]`,
	"/secrets":  `[]`, "/configs": `[]`, "/services": `[]`,
	"/tasks": `[]`, "/cluster/bindings": `[]`, "/copies/status": `[]`, "/cluster/stacks": `[]`,
	"/nodes": `[{"ID": "n", "Description": {"Hostname": "h1"}, "Status": {"State": "down"}}]`,
}

// cluster returns a daemon that answers each release with some steps, and has then rolled it out. listing is called for each of the lists.
// The working directory gets the files.
func cluster(t *testing.T, files map[string]string, steps string, listing func()) *clitest.Daemon {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	d := clitest.Start(t)
	for path, body := range lists {
		d.Handle(path, func(w http.ResponseWriter, r *http.Request) { listing(); clitest.JSON(200, body)(w, r) })
	}
	d.Handle("GET /info", clitest.JSON(200, `{"Swarm": {"NodeID": "n"}, "SystemTime": "2026-01-01T00:00:00Z"}`))
	d.Handle("/cluster/stacks/{name}", clitest.JSON(200, `{}`))
	d.Handle("/cluster/stacks/shop/claim", clitest.JSON(200, `{}`))
	d.Handle("/cluster/stacks/shop/builds", clitest.JSON(200, `[]`))
	d.Handle("/cluster/stacks/shop/releases", clitest.JSON(200, `{"Steps": [`+steps+`], "Rollout": {"State": "deployed"}}`))
	d.Handle("GET /images/{name}/json", clitest.JSON(200, anImage))
	d.Handle("GET /images/gone/json", clitest.Fail(404, "no such image"))
	return d
}

func TestUnchangedDeployAsksOnceAndSideBySide(t *testing.T) {
	var all sync.WaitGroup
	all.Add(len(lists))
	d := cluster(t, map[string]string{"compose.yaml": "name: shop\nservices: {a: {image: one}, b: {image: 'one:latest'}, c: {image: two}}"}, "",
		func() { all.Done(); all.Wait() })

	if r := clitest.Run(t, d, "deploy"); r.Code != 0 || !strings.Contains(r.Out, "shop is up to date") {
		t.Fatalf("%+v", r)
	}
	if got := slices.Sorted(slices.Values(d.Requests())); len(got) != len(lists)+6 { // info, the stack, its variables, two images and the plan
		t.Errorf("the requests are %q", got)
	}
}

func TestMissingImagesArePulledTogether(t *testing.T) {
	const file = "name: shop\nservices: {a: {image: one}, b: {image: two}, c: {image: two}}"
	d := cluster(t, map[string]string{"compose.yaml": file}, "", func() {})
	var pulls atomic.Int32
	var both sync.WaitGroup
	both.Add(2)
	d.Handle("POST /images/create", func(http.ResponseWriter, *http.Request) { pulls.Add(1); both.Done(); both.Wait() })
	for _, name := range []string{"one", "two", "one:latest", "two:latest"} {
		d.Handle("GET /images/"+name+"/json", func(w http.ResponseWriter, r *http.Request) {
			if pulls.Load() < 2 {
				clitest.Fail(404, "no such image")(w, r)
			} else {
				clitest.JSON(200, anImage)(w, r)
			}
		})
	}

	if r := clitest.Run(t, d, "deploy"); r.Code != 0 || strings.Count(r.Out, "Pulling") != 2 {
		t.Errorf("%+v after %q", r, d.Requests())
	}
}

func TestNameFromAVariable(t *testing.T) {
	d := cluster(t, map[string]string{"compose.yaml": "name: ${NO_SUCH_VARIABLE:-shop}\nservices: {a: {image: one}}"}, "", func() {})
	if r := clitest.Run(t, d, "deploy"); !strings.Contains(r.Out, "shop is up to date") || !slices.Contains(d.Requests(), "GET /cluster/stacks/shop") {
		t.Errorf("%+v after %q", r, d.Requests())
	}
}

func TestInputsAreRecordedOnlyIfKnown(t *testing.T) {
	for _, c := range []struct {
		base, during string
		known        bool
	}{{"here", "1", true}, {"gone", "1", false}, {"here", "saved meanwhile", false}} {
		d := cluster(t, map[string]string{
			"compose.yaml": "name: shop\nservices: {a: {build: .}}", "Dockerfile": "FROM " + c.base + "\nCOPY page /", "page": "1",
		}, "", func() {})
		d.Handle("POST /build", func(http.ResponseWriter, *http.Request) { os.WriteFile("page", []byte(c.during), 0o644) })

		if r := clitest.Run(t, d, "deploy"); r.Code != 0 {
			t.Fatalf("%+v: %+v", c, r)
		}
		var req api.StackDeploy
		json.Unmarshal([]byte(d.Find(t, "POST", "/cluster/stacks/shop/releases").Body), &req)
		if got := req.Spec.Images; len(got) != 1 || (got[0].Inputs != "") != c.known {
			t.Errorf("%+v: the release has %+v", c, got)
		}
	}
}

// planThenRollout answers a deploy's first request with a plan alone, and the next with a finished rollout.
func planThenRollout(steps string) http.HandlerFunc {
	rollout := "null"
	return func(w http.ResponseWriter, r *http.Request) {
		body := `{"Steps": [` + steps + `], "Rollout": ` + rollout + `}`
		rollout = `{"State": "deployed"}`
		clitest.JSON(200, body)(w, r)
	}
}

func TestNotesAreShownOnce(t *testing.T) {
	const file = "name: shop\nservices: {a: {image: one, environment: [A=1], expose: [80]}, b: {restart: always, build: {cache_to: [type=gha]}}}"
	first := cluster(t, map[string]string{"compose.yaml": file}, `{"Service": "shop_a", "Action": "create"}`, func() {})
	first.Handle("POST /cluster/stacks/shop/releases", planThenRollout(`{"Service": "shop_a", "Action": "create"}`))
	if r := clitest.Run(t, first, "deploy", "--no-build"); !strings.Contains(r.Out, "Note: a will not come back") {
		t.Fatalf("%+v", r)
	}

	var req api.StackDeploy
	json.Unmarshal([]byte(first.Find(t, "POST", "/cluster/stacks/shop/releases").Body), &req)
	running, _ := json.Marshal(req.Spec.Services)
	stack, _ := json.Marshal(api.Stack{Name: "shop", Releases: []api.Release{{State: api.ReleaseDeployed}}, ShownNotes: req.ShownNotes})

	for _, c := range []struct{ service, old, now, want string }{
		{"a", "image: one", "image: two", ""},
		{"a", "A=1", "A=2", ""},
		{"a", "expose: [80]", "ports: ['80']", "a will not come back after an exit:"}, // it now outlasts a reboot
		{"a", "expose: [80]", "x-restart-unhealthy: 1m", "x-restart-unhealthy of a has no effect"},
		{"b", "", "", "b is built without its cache"},
	} {
		d := cluster(t, map[string]string{"compose.yaml": strings.Replace(file, c.old, c.now, 1)},
			`{"Service": "shop_`+c.service+`", "Action": "update"}`, func() {})
		d.Handle("GET /services", clitest.JSON(200, string(running)))
		d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, string(stack)))

		r := clitest.Run(t, d, "deploy", "--no-build")
		if _, notes, _ := strings.Cut(r.Out, "Note: "); r.Code != 0 || !strings.HasPrefix(notes, c.want) || c.want == "" && notes != "" {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

func TestWhoseLogsUpFollows(t *testing.T) {
	for flags, want := range map[string]string{"a": "shop_a", "a --attach-dependencies": "shop_a shop_b", "--no-attach a": "shop_b"} {
		d := cluster(t, map[string]string{"compose.yaml": "name: shop\nservices: {a: {image: one, depends_on: [b]}, b: {image: one}}"}, "", func() {})
		d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[{"Service": {"Spec": {"Name": "shop_a"}}}, {"Service": {"Spec": {"Name": "shop_b"}}}]`))
		d.Handle("GET /cluster/logs", clitest.JSON(200, ``))

		r := clitest.Run(t, d, strings.Fields("compose up "+flags)...)
		if r.Code != 0 || strings.Join(d.Find(t, "GET", "/cluster/logs").Query["service"], " ") != want {
			t.Errorf("%s: %+v", flags, d.Find(t, "GET", "/cluster/logs"))
		}
	}
}

func TestRunReadsStandardInputOnce(t *testing.T) {
	d := cluster(t, nil, "", func() {})
	d.Handle("GET /cluster/rollouts", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/stacks/shop/dependencies", clitest.JSON(200, `{}`))
	d.Handle("POST /cluster/oneoffs", clitest.Fail(409, "so far, so good"))

	const file = "name: shop\nservices: {a: {image: one, profiles: [p], depends_on: [b]}, b: {image: one, profiles: [p]}}"
	if r := clitest.RunInput(t, d, file, "compose", "-f", "-", "run", "a"); !strings.Contains(r.Err, "so far, so good") {
		t.Errorf("%+v", r)
	}
}

func TestHistorySaysWhy(t *testing.T) {
	const why = "shop_web has failed: task: non-zero exit (3), and a good deal more than a column holds"
	d := clitest.Start(t)
	d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{"Releases": [{"Number": 1, "State": "deployed"},
		{"Number": 2, "State": "rolled back", "Error": "\u001b[2J`+why+`"}]}`))
	d.Handle("GET /cluster/stacks/shop/changes", clitest.JSON(200, `[]`))

	for flags, want := range map[string]string{"": "current\n\nRelease 2: " + why + "\n", "--no-trunc": why + "\n1 ", "--format json": why + `"`} {
		if r := clitest.Run(t, d, strings.Fields("stack history shop "+flags)...); !strings.Contains(r.Out, want) || strings.Count(r.Out, why) != 1 {
			t.Errorf("%s: %+v", flags, r)
		}
	}
}

func TestUpRefusesBeforeItChangesAnything(t *testing.T) {
	d := cluster(t, map[string]string{"compose.yaml": "name: shop\nservices: {a: {image: one}, b: {image: one}}"}, "", func() {})
	r := clitest.Run(t, d, "compose", "up", "--exit-code-from", "b", "a")
	if r.Code != 1 || !strings.Contains(r.Err, "no such service: b") || r.Out != "" {
		t.Errorf("%+v", r)
	}
}

func TestDryRunSaysWhatABuildMayChange(t *testing.T) {
	const file = "name: shop\nservices: {a: {build: .}, b: {image: one, depends_on: {a: {condition: service_started, restart: true}}}, c: {image: one}}"
	d := cluster(t, map[string]string{"compose.yaml": file, "Dockerfile": "FROM here"},
		`{"Service": "shop_a", "Action": "keep"}, {"Service": "shop_b", "Action": "keep"}, {"Service": "shop_c", "Action": "keep"}`, func() {})

	r := clitest.Run(t, d, "deploy", "--dry-run")
	for _, want := range []string{"may update service shop_a", "may update service shop_b", "keep     service shop_c"} {
		if !strings.Contains(r.Out, want) {
			t.Errorf("the plan lacks %q: %+v", want, r)
		}
	}
}

func TestWhatCannotBeAppliedIsRefused(t *testing.T) {
	t.Setenv("TAG", "v2")
	for keys, want := range map[string]string{
		`services: {a: {image: "one:$TAG"}}`:                                                     "TAG has another value in the shell",
		`services: {a: {image: one, ports: ["${NO_BIND}:8080:80"]}}`:                             "NO_BIND is not set",
		`services: {a: {image: one, deploy: {labels: [io.minictl.shedule=@yearly]}}}`:            "did you mean io.minictl.schedule?",
		"services: {a: {image: one}}\nnetworks: {default: {labels: [io.minictl.workers=false]}}": "network update --workers=false",
	} {
		d := cluster(t, map[string]string{"compose.yaml": "name: shop\n" + keys}, "", func() {})
		d.Handle("GET /cluster/stacks/shop/variables", clitest.JSON(200, `{"Variables": [{"Name": "TAG", "Value": "v1"}]}`))
		if r := clitest.Run(t, d, "deploy"); r.Code != 1 || !strings.Contains(r.Err, want) || strings.Contains(r.Out, "Plan for") {
			t.Errorf("%s: %+v", keys, r)
		}
	}
}
