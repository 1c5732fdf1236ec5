package deploy_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

func TestBuildTakesNoOlderBase(t *testing.T) {
	older, patched := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	describe := func(id, created, tagged string) http.HandlerFunc {
		return clitest.JSON(200, fmt.Sprintf(`{"Id": %q, "Created": "%s-01-01T00:00:00Z", "Metadata": {"LastTagTime": "%s-01-01T00:00:00Z"}}`,
			id, created, tagged))
	}

	for name, c := range map[string]struct {
		hostTag string
		tagged  string // the release was built in 2003
		want    string
	}{
		"an earlier build has fetched it":   {`{"IsCached": true}`, "2001", patched},
		"a user has pulled it before":       {`{"Requests": {"pulled": "2001-01-01T00:00:00Z"}}`, "2001", patched},
		"a user has chosen it since":        {`{"Requests": {"pulled": "2004-01-01T00:00:00Z"}}`, "2004", older},
		"another stack has gone back to it": {`{"Requests": {"stacks": {"acme": "2004-01-01T00:00:00Z"}}}`, "2004", patched},
	} {
		d := cluster(t, map[string]string{"compose.yaml": "name: shop\nservices: {a: {build: ., image: app}}", "Dockerfile": "FROM base:1"}, "", func() {})
		d.Handle("GET /cluster/stacks/shop/builds", clitest.JSON(200, fmt.Sprintf(
			`[{"Ref": "app:latest@%s", "Built": "2003-01-01T00:00:00Z", "Bases": [%[1]q], "BaseRefs": ["base:1@%[1]s"]}]`, patched)))
		d.Handle("GET /images/base:1/json", describe(older, "2000", c.tagged))
		d.Handle("GET /images/base:1@"+patched+"/json", describe(patched, "2002", "2002"))
		d.Handle("GET /cluster/images/base", clitest.JSON(200, c.hostTag))
		d.Handle("GET /distribution/", clitest.Fail(500, "the registry is down"))
		d.Handle("POST /build", func(http.ResponseWriter, *http.Request) {})

		if r := clitest.Run(t, d, "deploy"); r.Code != 0 {
			t.Fatalf("%s: %+v", name, r)
		}
		var req api.StackDeploy
		json.Unmarshal([]byte(d.Find(t, "POST", "/cluster/stacks/shop/releases").Body), &req)
		if got := req.Spec.Images; len(got) != 1 || fmt.Sprint(got[0].Bases) != "["+c.want+"]" {
			t.Errorf("%s: the release has %+v", name, got)
		}
	}
}
