package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestEndpointsAreListedForAReference(t *testing.T) {
	listed := map[string]api.EndpointInfo{}
	for _, info := range Endpoints() {
		key := info.Method + " " + info.Path
		if _, twice := listed[key]; twice {
			t.Errorf("%s is served twice", key)
		}
		if !strings.HasSuffix(info.Summary, ".") {
			t.Errorf("%s: the summary %q is no sentence", key, info.Summary)
		}
		if info.Upload != "" && info.Request != nil {
			t.Errorf("%s has two bodies", key)
		}
		listed[key] = info
	}

	for key, want := range map[string]string{
		"POST /cluster/init":            "[] api.ClusterInitRequest 200 api.ClusterInitResponse",
		"DELETE /cluster/stacks/{id}":   "[site] <nil> 204 <nil>",
		"GET /copies/export":            "[volume from id at only skip-damaged] <nil> 200 <nil>",
		"POST /containers/{id}/forward": "[] <nil> 101 <nil>",
	} {
		info := listed[key]
		if got := fmt.Sprint(info.Params, info.Request, info.Status, info.Response); got != want {
			t.Errorf("%s: %s, want %s", key, got, want)
		}
	}
}
