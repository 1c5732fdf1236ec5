package docker

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// engineWith returns an engine that gives some answers, by path.
func engineWith(t *testing.T, answers map[string]string) *Engine {
	t.Helper()
	version := regexp.MustCompile(`^/v[\d.]+`)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, isKnown := answers[version.ReplaceAllString(r.URL.Path, "")]
		if !isKnown {
			answer = "{}"
		}
		w.Header().Set("Api-Version", "1.45")
		fmt.Fprint(w, answer)
	}))

	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	_ = server.Listener.Close()
	server.Listener = listener
	server.Start()
	t.Cleanup(server.Close)

	e, err := Connect(t.Context(), "unix://"+socket)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestOddObjectsStopOnlyTheirProject(t *testing.T) {
	labels := func(project string) string {
		return `{"com.docker.compose.project": "` + project + `", "com.docker.compose.service": "db", "com.docker.compose.config-hash": "1"}`
	}
	e := engineWith(t, map[string]string{
		"/containers/json": `[{"Id": "good"}, {"Id": "odd", "Names": ["/web/link", "/blog_db_1"], "State": "running", "Labels": ` + labels("blog") + `,
			"Ports": [{"IP": "localhost"}], "Mounts": [{"Name": "media"}], "NetworkSettings": {"Networks": {"proxy": {"Gateway": "x"}}}}]`,
		"/containers/good/json": `{"Id": "good", "Image": "1", "State": {}, "HostConfig": {}, "Config": {"Labels": ` + labels("shop") + `}}`,
		"/containers/odd/json":  `{"Id": "odd", "HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "localhost"}]}}}`,
		"/networks":             `[{"Name": "six", "Driver": "bridge", "IPAM": {"Config": [{"Subnet": "fd00:107::/64", "Gateway": "fd00:107::1/64"}]}}]`,
	})
	inv, err := e.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	if n := inv.Networks["six"]; n.Driver != "bridge" || len(n.IPAM.Config) != 1 || n.IPAM.Config[0].Gateway.String() != "fd00:107::1" {
		t.Errorf("the network is %+v", n)
	}
	if err := inv.CheckReadable("shop"); err != nil || len(inv.Of("shop")) != 1 {
		t.Errorf("shop has %d containers: %v", len(inv.Of("shop")), err)
	}
	if err := inv.CheckReadable("blog"); err == nil || !strings.HasSuffix(err.Error(), "docker inspect blog_db_1") {
		t.Fatalf("blog: %v", err)
	}

	// The projects that share something with it must stay too.
	odd := inv.Of("blog")[0]
	if got := fmt.Sprint(odd.Runs, odd.Networks(), len(odd.Volumes())); got != "true [proxy] 1" {
		t.Errorf("it runs, and has networks and volumes: %s", got)
	}
}
