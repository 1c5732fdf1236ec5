package buildrouter

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// FuzzBuild sends a query to the build. Any input is accepted, or refused with a 400 or a 501.
func FuzzBuild(f *testing.F) {
	for _, s := range []string{"t=a&buildargs={}", "ulimits=[{}]", "extrahosts=a:b", "shmsize=1"} {
		f.Add(s, "e30")
	}
	f.Fuzz(func(t *testing.T, query, auth string) {
		q, err := url.ParseQuery(query)
		if err != nil {
			return
		}
		c := &router.Request{Request: &http.Request{Header: http.Header{"X-Registry-Config": {auth}}}, Query: q}
		if _, err := parseBuildOptions(c); err != nil && apierror.Status(err) != 400 && apierror.Status(err) != 501 {
			t.Fatalf("%d: %v", apierror.Status(err), err)
		}
	})
}

// FuzzBuildPrune sends a query to the prune. Any input is accepted, or refused with a 400.
func FuzzBuildPrune(f *testing.F) {
	for _, s := range []string{"keep-storage=-1", `filters={"until":["x"]}`, `filters={"id":["\"("]}`, `filters={"other":["1"]}`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, query string) {
		q, err := url.ParseQuery(query)
		if err != nil {
			return
		}
		if _, _, err := parsePruneOptions(&router.Request{Query: q}); err != nil && apierror.Status(err) != 400 {
			t.Fatalf("%d: %v", apierror.Status(err), err)
		}
	})
}
