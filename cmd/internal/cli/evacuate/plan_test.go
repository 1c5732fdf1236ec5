package evacuate

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

func TestReplicaLeavesItsLogsBehind(t *testing.T) {
	for _, isUp := range []bool{false, true} {
		binds := make(chan string, 1)
		daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var req api.BindRequest
			if path.Base(r.URL.Path) == "bind" && json.NewDecoder(r.Body).Decode(&req) == nil {
				binds <- fmt.Sprint(path.Base(path.Dir(r.URL.Path)), req)
			}
			fmt.Fprint(w, "null")
		}))
		t.Cleanup(daemon.Close)
		cl, err := client.New(client.WithHost("tcp://"+daemon.Listener.Addr().String()), client.WithAPIVersion("1.44"))
		if err != nil {
			t.Fatal(err)
		}

		e := &evacuation{docker: cl, cluster: clusterapi.New(cl), host: "host1", isUp: isUp}
		g := group{BoundVolumes: api.BoundVolumes{
			Replicas: []string{"proxy.2"}, WithoutVolumes: []string{"proxy.2"}, SystemPaths: []string{"/var/log/nginx"}, Targets: []string{"host2"},
		}}
		if err := e.planGroup(t.Context(), &g); err != nil {
			t.Fatal(err)
		}
		e.groups = []group{g}
		if plan := e.describe(); !strings.Contains(plan, "proxy.2 to host2, without the files in /var/log/nginx") || strings.Contains(plan, "EMPTY") {
			t.Errorf("up %t: %s", isUp, plan)
		}

		if err := e.applyGroup(t.Context(), g); err != nil || len(binds) != 1 {
			t.Fatalf("up %t: %d binds, %v", isUp, len(binds), err)
		}
		if got := <-binds; got != "proxy{2 host2 false}" {
			t.Errorf("up %t: binds %s", isUp, got)
		}
	}
}
