package composefile

import (
	"strings"
	"testing"
)

func TestPlacement(t *testing.T) {
	const labelled = "deploy: {placement: {constraints: [node.labels.a==b]}}"
	for name, c := range map[string]struct {
		a, b, c string
		want    string // each one's constraint
	}{
		"nothing shared":          {"volumes: [db:/v]", "volumes: [log:/w]", "devices: [/dev/dri]", "- - host1"},
		"one volume":              {"volumes: [db:/v]", "volumes: [db:/v, log:/w]", "volumes: ['db:/v:ro']", "- - -"},
		"a chain of volumes":      {"volumes: [db:/v]", "volumes: [log:/w]", "volumes: [db:/v, log:/w]", "host1 host1 host1"},
		"through a namespace":     {"volumes: [db:/v, /srv:/srv]", "volumes: [db:/v]", "network_mode: 'service:b'", "host1 host1 host1"},
		"only a namespace":        {"container_name: vpn", "network_mode: 'container:vpn'", "pid: 'service:a'", "- - -"},
		"volumes_from":            {"ports: ['127.0.0.1::80']", "volumes_from: ['a:ro']", "", "host1 host1 -"},
		"replicas":                {"volumes: [db:/v]", "volumes: [db:/v], scale: 2", "volumes: [/own], scale: 2", "host1 host1 -"},
		"on a server":             {"volumes: [nfs:/v, /srv:/srv]", "volumes: [nfs:/v], scale: 2", "", "host1 - -"},
		"in memory":               {"volumes: [mem:/v]", "volumes: [mem:/v]", "", "host1 host1 -"},
		"beside a copy":           {"volumes: [db:/v]", "volumes: [db:/v, ./data:/data]", "volumes: [./own:/own]", "host1 host1 -"},
		"following a constraint":  {"volumes: [db:/v]", "volumes: [db:/v], " + labelled, "", "b b -"},
		"beside a global service": {"volumes: [db:/v]", "volumes: [db:/v, /:/host], deploy: {mode: global}", "", "- - -"},
	} {
		t.Run(name, func(t *testing.T) {
			app := mustTranslate(t, files{"compose.yaml": `
services: {a: {image: a, ` + c.a + `}, b: {image: a, ` + c.b + `}, c: {image: a, ` + c.c + `}}
volumes:
  db:
  log:
  nfs: {driver_opts: {type: nfs, o: addr=nas, device: ":/v"}}
  mem: {driver_opts: {type: tmpfs, device: tmpfs}}
`}.write(t), afar)

			var got []string
			for _, name := range []string{"a", "b", "c"} {
				_, where, pinned := strings.Cut(strings.Join(serviceOf(t, app, name).Spec.TaskTemplate.Placement.Constraints, ","), "==")
				if !pinned {
					where = "-"
				}
				if got = append(got, where); where == "host1" {
					wantText(t, "notes", app.Notes, name+" runs on host1, because ")
				}
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestNetworks(t *testing.T) {
	app := mustTranslate(t, files{"compose.yaml": `
services:
  web:
    image: app
    ports: ['80:80']
    networks: {back: {ipv4_address: 172.20.0.2, aliases: [dns]}, proxy: {priority: 9}}
  off: {image: app, profiles: [off], networks: {back: {ipv4_address: 172.20.0.3}, unused: {}}}
networks:
  unused:
  proxy: {external: true}
  back:
    driver: bridge
    internal: true
    ipam: {config: [{subnet: 172.20.0.0/24}]}
    driver_opts:
      com.docker.network.bridge.name: br0
      com.docker.network.bridge.host_binding_ipv4: 127.0.0.1
      com.docker.network.driver.mtu: 1400
`}.write(t), afar)

	if len(app.Networks) != 2 || app.Networks[1].Name != "proxy" || !app.Networks[1].External {
		t.Fatalf("networks: %v", app.Networks)
	}
	wantText(t, "back", string(marshal(app.Networks[0])), `"Name":"shop_back"`, `"Driver":"overlay"`, `"Internal":true`, `"Subnet":"172.20.0.0/24"`,
		`"Options":{"com.docker.network.driver.mtu":"1400"}`, `"IPRange":"172.20.0.128/25"`)
	wantText(t, "notes", app.Unapplied, "only a bridge has: leave out com.docker.network.bridge.name")

	s := serviceOf(t, app, "web")
	for path, want := range map[string]string{
		"T.Networks":                  `[{"Target":"proxy","Aliases":["web","shop-web-1"]},{"Target":"shop_back","Aliases":["web","dns","shop-web-1"]}]`,
		"Run.Endpoints":               `{"shop_back":{"IPAMConfig":{"IPv4Address":"172.20.0.2"}}}`,
		"Run.HostConfig.PortBindings": `{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"80"}]}`,
		"Spec.EndpointSpec.Ports":     "null",
	} {
		if got := at(s, path); got != want {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
}
