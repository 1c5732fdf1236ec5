package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const quickServer = `
x-server: &server {image: busybox, command: httpd -f -h /etc, stop_signal: KILL, restart: always, deploy: {update_config: {monitor: 1ms}}}
`

// TestProjectsStayTogether deploys one project that needs its machine, and one that does not, through the same host.
func TestProjectsStayTogether(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	wantHosts := func(when, project, want string) {
		t.Helper()
		l.Eventually(patient, func() error {
			const format = "{{.Name}}={{.Node}}"
			got := h1.MustRun("sh", "-c", `"$0" stack ps "$1" --filter desired-state=running --format "$2" | sort | xargs`, built(t, "minictl"), project, format)
			if got = strings.ReplaceAll(strings.TrimSpace(got), project+"_", ""); got != want {
				return errf("%s, the replicas are %s, want %s", when, got, want)
			}
			return nil
		})
	}

	t.Log("a scheduler on the socket sees its whole project, which reaches a server on the host's network")
	tools := newAppFolder(t, "tools")
	tools.write("compose.yaml", quickServer+`
x-client: &client {<<: *server, labels: {ofelia.job-exec.dump.schedule: "@daily"}, extra_hosts: ["hub:${BRIDGE}"]}
services:
  scheduler: {<<: *server, volumes: ["/var/run/docker.sock:/var/run/docker.sock"]}
  hub: {<<: *server, command: httpd -f -h /etc -p 8123, network_mode: host}
  a: *client
  b: *client
  c: *client
  d: *client
`)
	h1.MustMinictl("run", "--rm", "busybox", "true")
	tools.write(".env", "BRIDGE="+h1.MustMinictl("network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "bridge"))
	wantMatch(t, "the plan", tools.run(h1, 0, "minictl deploy"), `run +on host1\n`)
	wantMatch(t, "the socket", h1.MustDocker("ps", "-q", "-f", "label=ofelia.job-exec.dump.schedule"), `^(\w+\n){4}$`)
	for _, client := range []string{"a", "b", "c", "d"} {
		h1.MustMinictl("service", "exec", "tools_"+client, "timeout", "20", "wget", "-qO-", "hub:8123/passwd")
	}

	t.Log("the next project goes to the emptier host, with the image that was built and the volume that was filled for it")
	shop := newAppFolder(t, "shop")
	shop.write("Dockerfile", "FROM busybox\nCOPY Dockerfile /\n")
	shop.write("data/row", "seed")
	shop.write("compose.yaml", quickServer+`
services:
  db: {<<: *server, volumes: ["./data:/data"]}
  cache: {<<: *server, environment: [V]}
  web: {<<: *server, image: shop-web, build: ., scale: 2}
`)
	const deploy = "minictl --node host1 deploy" // as from a laptop
	wantMatch(t, "the plan", shop.run(h2, 0, "V=1 "+deploy), `run +on host2\n`)
	wantHosts("at first", "shop", "cache.1=host2 db.1=host2 web.1=host2 web.2=host1")
	wantMatch(t, "the volume", h1.MustMinictl("service", "exec", "shop_db", "cat", "/data/row"), `^seed$`)
	wantMatch(t, "the same deploy", shop.run(h2, 0, "V=1 "+deploy), `no changes`)

	t.Log("a service leaves a drained host, and rejoins its data at its next update")
	h1.MustMinictl("node", "update", "--availability", "drain", "host2")
	awaitPrinted(l, h1, "ps", "shop_cache")
	h1.MustMinictl("node", "update", "--availability", "active", "host2")
	shop.run(h2, 0, "V=2 "+deploy)
	wantHosts("after the update", "shop", "cache.1=host2 db.1=host2 web.1=host1 web.2=host1")

	t.Log("--home does not take a project from its data")
	wantMatch(t, "the plan", shop.run(h2, 0, "V=2 "+deploy+" --home host1"), `it stays with its data on host2`)

	t.Log("--home moves a project without data, and the plan says where to")
	blog := newAppFolder(t, "blog")
	blog.write("compose.yaml", quickServer+"services: {app: *server}")
	blog.run(h1, 0, "minictl deploy --home host1")
	wantMatch(t, "the plan", blog.run(h1, 0, "minictl deploy --home host2"), `run +on host2\n`)
	wantHosts("after the move", "blog", "app.1=host2")

	t.Log("the same --home brings it back once that host is active again")
	h1.MustMinictl("node", "update", "--availability", "drain", "host2")
	awaitPrinted(l, h1, "ps", "blog_app")
	wantMatch(t, "the plan", blog.run(h1, 0, "minictl deploy --home host2"), `its home host2 takes no replicas now`)
	h1.MustMinictl("node", "update", "--availability", "active", "host2")
	blog.run(h1, 0, "minictl deploy --home host2")
	wantHosts("after the return", "blog", "app.1=host2")

	t.Log("a service that fits on no host is refused")
	blog.write("compose.yaml", "services: {app: {image: busybox, deploy: {resources: {reservations: {memory: 9999g}}}}}")
	wantMatch(t, "the dry run", blog.run(h1, 1, "minictl deploy --dry-run"), `no host can run service blog_app: it reserves`)
}
