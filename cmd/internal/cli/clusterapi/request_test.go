package clusterapi

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

func TestANameStaysOneSegmentOfThePath(t *testing.T) {
	for name, want := range map[string]string{
		"web":    "/networks/web/update",
		"my net": "/networks/my net/update",
		"a/b":    "/networks/a%2Fb/update",
	} {
		if got := expandPath(endpoint.NetworkUpdate.Path, name); got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
	}
}
