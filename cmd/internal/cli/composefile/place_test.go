package composefile

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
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

func TestWhatNeedsTheHome(t *testing.T) {
	const dump = "labels: {ofelia.job-exec.dump.schedule: '@daily'}"
	for name, c := range map[string]struct {
		a, b      string
		needsHome bool
		want      string // the host of a's constraint or volume, if the project's is host2
	}{
		"nothing":                 {"volumes: [db:/v]", "ports: ['80:80']", false, ""},
		"replicas on one volume":  {"volumes: [db:/v], scale: 2", "", false, "host2"},
		"a filled volume":         {"volumes: [./data:/data]", "", false, "host2"},
		"a global service's path": {"volumes: [/:/host], deploy: {mode: global}", "", false, ""},
		"a path":                  {"volumes: [/srv:/srv]", "", true, "host1"},
		"a path and constraints":  {"volumes: [/srv:/srv], deploy: {placement: {constraints: [node.role==manager]}}", "", true, ""},
		"a path of another host":  {"", "volumes: [/srv:/srv], deploy: {placement: {constraints: [node.hostname==host3]}}", false, ""},
		"a scheduler's socket":    {"volumes: [/var/run/docker.sock:/var/run/docker.sock]", dump, true, "host1"},
		"the host's network":      {"network_mode: host", "extra_hosts: ['a:172.17.0.1']", true, "host1"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := files{"compose.yaml": "services: {a: {image: a, " + c.a + "}, b: {image: a, " + c.b + "}}\nvolumes: {db: }"}.write(t)
			if app := mustTranslate(t, dir, afar); app.NeedsHome != c.needsHome || app.AssumesHost != (c.want == "host2") {
				t.Errorf("it needs its home: %t; it assumes its host: %t", app.NeedsHome, app.AssumesHost)
			}

			app := mustTranslate(t, dir, Site{Home: "host1", Host: "host2"})
			got := HostOf(serviceOf(t, app, "a").Spec.TaskTemplate.Placement.Constraints)
			for _, v := range app.Volumes {
				got += v.Host
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestSpread(t *testing.T) {
	const services = "services: {a: {image: a}, b: {image: a, deploy: {labels: {io.minictl.spread: 'false'}}}}\n"
	for top, want := range map[string]string{"": " false", "x-spread: true": "true false", "x-spread: {my: block}": " false"} {
		app := mustTranslate(t, files{"compose.yaml": services + top}.write(t), afar)
		got := serviceOf(t, app, "a").Spec.Labels[api.LabelSpread] + " " + serviceOf(t, app, "b").Spec.Labels[api.LabelSpread]
		if got != want {
			t.Errorf("%q: the labels are %q", top, got)
		}
	}

	_, err := translate(t, Options{Dir: files{"compose.yaml": services + "x-spread: hosts"}.write(t)}, afar)
	wantText(t, "a mistake", err, "x-spread", "want true or false")
}
