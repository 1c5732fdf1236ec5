package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDeployOnAnotherHost has projects leave the host that deploys them: with their directories, or for another stack's container.
func TestDeployOnAnotherHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, h1, h2)
	const server = "image: busybox, init: true, restart: always, deploy: {update_config: {monitor: 1ms}}"

	// Each host has its own /var/lib.
	for name, mount := range map[string]string{
		"absolute": "{type: bind, source: /var/lib/absolute/data, target: /data, x-copies: {every: 1h}}",
		"relative": "{type: bind, source: ./data, target: /data, x-copies: {every: 1h}}",
	} {
		t.Run("the advice of volume move for a directory that is "+name, func(t *testing.T) {
			p := newAppFolder(t, name)
			p.write("compose.yaml", "services: {web: {"+server+", command: httpd -f, volumes: ["+mount+"]}}")
			enter := "cd /var/lib/" + name + " && "
			p.run(h1, 0, "cp -r . /var/lib/"+name+" && "+enter+"mkdir data && minictl deploy")
			p.run(h1, 0, enter+"minictl compose exec -T web sh -c 'echo row >/data/rows'")

			refusal := p.run(h1, 1, "minictl volume move $(minictl volume ls -q | grep ^"+name+"_) host2")
			commands := regexp.MustCompile(`(?m)^    minictl .*$`).FindAllString(refusal, -1)
			if len(commands) != 3 {
				t.Fatalf("the advice is\n%s", refusal)
			}
			p.run(h1, 0, enter+"minictl compose stop && "+commands[0]+" && "+commands[1]+" --force")
			if name == "relative" {
				p.run(h2, 0, "cp -r . /var/lib/"+name)
				p.run(h1, 0, enter+"sed -i 's/x-copies/x-mount: host, &/' compose.yaml && "+commands[2])
			}
			p.run(h1, 0, enter+"minictl compose start && minictl deploy")
			got := p.run(h1, 0, enter+"minictl compose ps --format '{{.Host}}' && minictl compose exec -T web cat /data/rows")
			if got != "host2\nrow\n" {
				t.Errorf("the host and the data are %q", got)
			}
		})
	}

	t.Run("a service follows another stack's container", func(t *testing.T) {
		vpn, app := newAppFolder(t, "vpn"), newAppFolder(t, "app")
		vpn.write("compose.yaml", `services: {tunnel: {image: busybox, init: true, restart: always, command: httpd -f -p 81, container_name: tunnel,
  environment: [V=$V], deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host2]}}}}`)
		app.write("compose.yaml", "services: {app: {"+server+", command: httpd -f -h /etc, network_mode: 'container:tunnel'}}")
		vpn.run(h1, 0, "V=1 minictl deploy")
		app.run(h1, 0, "minictl deploy")
		if got := strings.TrimSpace(h1.MustMinictl("inspect", "-f", "{{.Config.Image}}", "tunnel")); got != "busybox" {
			t.Errorf("Config.Image is %s", got)
		}

		for _, change := range []string{"true", "V=2 minictl deploy", "minictl restart tunnel"} {
			vpn.run(h1, 0, change)
			l.Eventually(patient, func() error {
				if _, errOut, code := h2.Minictl("exec", "tunnel", "wget", "-qO-", "127.0.0.1/passwd"); code != 0 {
					return errf("after %s: %s", change, errOut)
				}
				return nil
			})
		}
	})
}
