package compose_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// withNetwork is a daemon on which each stack has only the network data.
func withNetwork(t *testing.T, remove http.HandlerFunc) *clitest.Daemon {
	t.Helper()
	d := withoutStacks(t)
	for _, path := range []string{"/services", "/secrets", "/configs"} {
		d.Handle("GET "+path, clitest.JSON(200, `[]`))
	}
	d.Handle("GET /networks", clitest.JSON(200, `[{"Id": "n", "Name": "data"}]`))
	d.Handle("DELETE /networks/n", remove)
	return d
}

func TestStackRemoveKeepsAContainersNetwork(t *testing.T) {
	for code, want := range map[api.Code]int{api.CodeNetworkInUse: 0, "": 1} {
		d := withNetwork(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.CodeHeader, string(code))
			clitest.Fail(403, "box is on it")(w, r)
		})
		if r := clitest.Run(t, d, "stack", "rm", "shop"); r.Code != want || !strings.Contains(r.Err, "box is on it") {
			t.Errorf("with the code %q: %+v", code, r)
		}
	}
}

func TestStackRemoveConfirmsOnlyUnprotectedUsers(t *testing.T) {
	for name, c := range map[string]struct {
		users  string
		stack  http.HandlerFunc
		wanted string
	}{
		"a user":             {`[{"Name": "shop"}]`, clitest.JSON(200, `{}`), "shop"},
		"no user":            {`[]`, clitest.JSON(200, `{}`), ""},
		"unknown protection": {`[{"Name": "shop"}]`, clitest.Fail(500, "no answer"), ""},
	} {
		d := withNetwork(t, clitest.Empty(204))
		d.Handle("GET /cluster/stacks/shared/users", clitest.JSON(200, c.users))
		d.Handle("GET /cluster/stacks/shop", c.stack)
		clitest.Run(t, d, "stack", "rm", "shared", "shop")
		if got := strings.Join(d.Find(t, "DELETE", "/networks/n").Header.Values(api.ConfirmHeader), ","); got != c.wanted {
			t.Errorf("%s: the removal is confirmed for %q", name, got)
		}
	}
}
