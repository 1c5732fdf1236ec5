package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

var oldDB, newDB = digest.FromString("old").String(), digest.FromString("new").String()

// withMovedTag returns a daemon on which shop_db has run an image since 2003. The host's db:stable has named another since 2004.
func withMovedTag(t *testing.T, files map[string]string, runs, requests string, isProtected bool) *clitest.Daemon {
	t.Helper()
	d := cluster(t, files, "", func() {})
	d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, fmt.Sprintf(`{"Policy": {"Protected": %t}}`, isProtected)))
	d.Handle("GET /services", serveService(runs))
	d.Handle("GET /images/db:stable/json", clitest.JSON(200, fmt.Sprintf(
		`{"Id": %q, "RepoDigests": ["db@%[1]s"], "Config": {}, "Metadata": {"LastTagTime": "2004-01-01T00:00:00Z"}}`, newDB)))
	requests = strings.ReplaceAll(requests, "2004", `"2004-01-01T00:00:00Z"`)
	d.Handle("GET /cluster/images/base", clitest.JSON(200, `{"Requests": `+requests+`}`))
	d.Handle("POST /build", func(http.ResponseWriter, *http.Request) {})
	return d
}

func serveService(runs string) http.HandlerFunc {
	return clitest.JSON(200, fmt.Sprintf(`[{"ID": "db", "UpdatedAt": "2003-01-01T00:00:00Z", "Spec": {"Name": "shop_db",
		"Labels": {%q: "shop"}, "Mode": {"Replicated": {"Replicas": 1}},
		"TaskTemplate": {"ContainerSpec": {"Image": %q}}}}]`, api.LabelStack, runs))
}

// deployed runs a deploy, and returns its output and the release that it has sent.
func deployed(t *testing.T, d *clitest.Daemon, args ...string) (string, *api.ReleaseSpec) {
	t.Helper()
	r := clitest.Run(t, d, append([]string{"deploy"}, args...)...)
	if r.Code != 0 {
		t.Fatalf("%+v", r)
	}
	var req api.StackDeploy
	if err := json.Unmarshal([]byte(d.Find(t, "POST", "/cluster/stacks/shop/releases").Body), &req); err != nil {
		t.Fatal(err)
	}
	return r.Out, req.Spec
}

var requestCases = map[string]struct {
	requests    string
	isProtected bool
	isTaken     bool
}{
	"a deploy's pull":           {requests: `{}`},
	"another stack's":           {requests: `{"stacks": {"acme": 2004}}`},
	"an earlier one of its own": {requests: `{"stacks": {"acme": 2004, "shop": "2002-01-01T00:00:00Z"}}`},
	"its own":                   {requests: `{"stacks": {"acme": 2004, "shop": 2004}}`, isProtected: true, isTaken: true},
	"made by hand":              {requests: `{"made": 2004}`, isProtected: true, isTaken: true},
	"pulled by hand":            {requests: `{"pulled": 2004}`, isTaken: true},
	"pulled, and protected":     {requests: `{"pulled": 2004}`, isProtected: true},
}

func TestStackKeepsItsImage(t *testing.T) {
	for name, c := range requestCases {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{"compose.yaml": "name: shop\nservices: {db: {image: 'db:stable'}, added: {image: 'db:stable'}}"}
			out, release := deployed(t, withMovedTag(t, files, "db:stable@"+oldDB, c.requests, c.isProtected), "--pull", "never")

			want := "db:stable@" + oldDB
			if c.isTaken {
				want = "db:stable@" + newDB
			}
			for _, service := range []string{"shop_db", "shop_added"} {
				if got := release.Service(service).Image(); got != want {
					t.Errorf("%s runs %s, want %s", service, got, want)
				}
			}
			if hasNote := strings.Contains(out, "To update: minictl deploy -p shop --pull always"); hasNote == c.isTaken {
				t.Errorf("the output is %q", out)
			}
		})
	}
}

// buildOnOldBase returns the record of the build of some files in 2003, on the earlier image of db:stable.
func buildOnOldBase(t *testing.T, files map[string]string) api.ReleaseImage {
	t.Helper()
	_, release := deployed(t, withMovedTag(t, files, "other", `{}`, false))
	return api.ReleaseImage{
		Ref: "app:latest@" + digest.FromString("app").String(), Inputs: release.Images[0].Inputs,
		Built: time.Date(2003, 1, 1, 0, 0, 0, 0, time.UTC), Bases: []string{oldDB}, BaseRefs: []string{"db:stable@" + oldDB},
	}
}

func builds(t *testing.T, d *clitest.Daemon, previous ...api.ReleaseImage) bool {
	t.Helper()
	list, _ := json.Marshal(previous)
	d.Handle("GET /cluster/stacks/shop/builds", clitest.JSON(200, string(list)))
	d.Handle("GET /images/app/json", clitest.Fail(404, "no such image"))
	deployed(t, d)
	return slices.Contains(d.Requests(), "POST /build")
}

func TestStackKeepsItsBase(t *testing.T) {
	files := map[string]string{"compose.yaml": "name: shop\nservices: {db: {build: ., image: app}}", "Dockerfile": "FROM db:stable"}
	first := buildOnOldBase(t, files)
	for name, c := range requestCases {
		if got := builds(t, withMovedTag(t, files, first.Ref, c.requests, c.isProtected), first); got != c.isTaken {
			t.Errorf("%s: the deploy builds: %t", name, got)
		}
	}

	// The files are reverted to those of the first build, whose base the stack has left behind.
	second := api.ReleaseImage{
		Ref: "app:latest@" + digest.FromString("edited").String(), Built: first.Built.Add(time.Hour),
		Bases: []string{newDB}, BaseRefs: []string{"db:stable@" + newDB},
	}
	if !builds(t, withMovedTag(t, files, second.Ref, `{}`, false), second, first) {
		t.Error("a revert goes back to the older base")
	}
}

func TestOtherStacksPullStartsNoInterval(t *testing.T) {
	for interval, want := range map[string]string{"every_5200w": oldDB, "daily": newDB} {
		files := map[string]string{"compose.yaml": "name: shop\nservices: {db: {image: 'db:stable', pull_policy: " + interval + "}}"}
		d := withMovedTag(t, files, "db:stable@"+oldDB, fmt.Sprintf(`{"stacks": {"acme": %q}}`, time.Now().Format(time.RFC3339)), false)
		d.Handle("GET /distribution/", clitest.JSON(200, `{"Descriptor": {"digest": "`+newDB+`"}}`))
		if _, release := deployed(t, d); release.Services[0].Image() != "db:stable@"+want {
			t.Errorf("with %s the service runs %s", interval, release.Services[0].Image())
		}
	}
}

func TestOutdatedOutput(t *testing.T) {
	moved := fmt.Sprintf(`{"Stack": "shop", "Service": "shop_db", "Tag": "db:stable", "Running": %q, "Available": %q, "HasReleases": true}`,
		oldDB, newDB)
	const denied = `{"Stack": "wiki", "Service": "wiki_web", "Tag": "web:1", "IsBase": true, "Error": "denied"}`
	for _, c := range []struct {
		images, flags string
		code          int
		want          string
	}{
		{"", "", 0, "All images are up to date.\n"},
		{"", "--format json", 0, ""},
		{moved + "," + moved, "-q", 0, "shop\n"},
		{denied, "-q", 1, ""},
		{moved, "--format {{.Available}}", 0, newDB + "\n"},
		{moved + "," + denied, "", 1, `STACK     SERVICE    IMAGE       RUNNING        AVAILABLE      NOTE
shop      shop_db    db:stable   ` + oldDB[7:19] + "   " + newDB[7:19] + "   " + `
wiki      wiki_web   web:1                                     base, not checked

To update, run in each project's folder:
    minictl deploy -p shop --pull always
`},
	} {
		d := cluster(t, nil, "", func() {})
		d.Handle("POST /cluster/images/outdated", clitest.JSON(200, "["+c.images+"]"))
		r := clitest.Run(t, d, strings.Fields("stack outdated "+c.flags)...)
		if r.Code != c.code || r.Out != c.want || strings.Contains(r.Err, "web:1: denied") != (c.code == 1) {
			t.Errorf("%s of %s: %+v", c.flags, c.images, r)
		}
	}
}
