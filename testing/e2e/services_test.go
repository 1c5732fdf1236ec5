package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// stackFile is of the kind that people have for docker's swarm.
const stackFile = `
version: "3.8"
services:
  web:
    image: busybox
    command: ["httpd", "-f", "-p", "80"]
    networks: [front]
    configs: [page]
    secrets: [password]
    deploy: {replicas: 2, update_config: {order: start-first}}
networks:
  front:
configs:
  page: {file: ./page}
secrets:
  password: {file: ./page}
`

// TestServiceCommands is the stock CLI's service, stack, secret and config, on a host that is a cluster.
func TestServiceCommands(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	if _, errOut, code := h.Docker("service", "ls"); code != 1 {
		t.Errorf("service ls without a cluster: code %d: %s", code, errOut)
	} else {
		wantMatch(t, "service ls without a cluster", errOut, `This node is not a swarm manager`)
	}

	h.MustDocker("swarm", "init")
	tmp := t.TempDir()
	for name, text := range map[string]string{"page": "hello\n", "stack.yml": stackFile} {
		if err := os.WriteFile(filepath.Join(tmp, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stack := filepath.Join(tmp, "stack.yml")

	for _, c := range []struct {
		want string
		args []string
	}{
		{`^[0-9a-z]{25}\n$`, []string{"service", "create", "--quiet", "--detach", "--no-resolve-image", "--name", "web", "--replicas", "2", "-p", "8080:80", "busybox", "sleep", "600"}},
		{`(?m)^[0-9a-z]{12} +web +replicated +\d/2 +busybox:latest +\*:8080->80/tcp$`, []string{"service", "ls"}},
		{`(?s)Name:\t\tweb.* Replicas:\t2`, []string{"service", "inspect", "--pretty", "web"}},
		{`(?m)^web\n`, []string{"service", "update", "--detach", "--no-resolve-image", "--env-add", "A=b", "web"}},
		{`web scaled to 1`, []string{"service", "scale", "--detach", "web=1"}},
		{`(?m)^web\n`, []string{"service", "rollback", "--detach", "web"}},
		{`^ID +NAME`, []string{"service", "ps", "web"}},
		{`^web\n$`, []string{"service", "rm", "web"}},
		{`^[0-9a-z]{25}\n$`, []string{"service", "create", "--quiet", "--detach", "--name", "web", "--network", "host", "busybox", "sleep", "600"}},
		{`(?m)^Networks: host `, []string{"service", "inspect", "--pretty", "web"}},
		{`^web\n$`, []string{"service", "rm", "web"}},

		{`^[0-9a-z]{25}\n$`, []string{"config", "create", "conf", stack}},
		{`(?m)^[0-9a-z]{25} +conf `, []string{"config", "ls"}},
		{`^conf\n$`, []string{"config", "inspect", "-f", "{{.Spec.Name}}", "conf"}},
		{`^conf\n$`, []string{"config", "rm", "conf"}},
		{`^ID +NAME`, []string{"secret", "ls"}},

		{`order: start-first`, []string{"stack", "config", "-c", stack}},
		{`(?s)Creating network shop_front.*Creating secret shop_password.*Creating config shop_page.*Creating service shop_web`, []string{"stack", "deploy", "--detach", "--resolve-image", "never", "-c", stack, "shop"}},
		{`^Updating service shop_web`, []string{"stack", "deploy", "--detach", "--resolve-image", "never", "-c", stack, "shop"}},
		{`(?m)^shop +1`, []string{"stack", "ls"}},
		{`(?m) shop_web +replicated +\d/2 `, []string{"stack", "services", "shop"}},
		{`(?s)Removing service shop_web.*Removing secret shop_password.*Removing config shop_page.*Removing network shop_front`, []string{"stack", "rm", "shop"}},
		{`^NAME +SERVICES\n$`, []string{"stack", "ls"}},
	} {
		out, errOut, code := h.Docker(c.args...)
		if code != 0 {
			t.Errorf("docker %v: code %d: %s", c.args, code, errOut)
		}
		wantMatch(t, "docker "+c.args[0]+" "+c.args[1], out+errOut, c.want)
	}
}
