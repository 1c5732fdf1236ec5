package composefile

import (
	"cmp"
	"strings"
	"testing"
)

func TestPlacementFollowsTheData(t *testing.T) {
	const local, backup = "volumes: [db:/v], ports: ['127.0.0.1:5432:5432']", "volumes: [db:/v, /backup:/b]"
	for name, c := range map[string]struct {
		a, b string
		want string // each one's host, and where a volume is filled
	}{
		"a local port":            {local, "ports: ['127.0.0.1::80']", "host3 host1"},
		"more replicas":           {"volumes: [db:/v], scale: 2", "", "host3 -"},
		"a backup folder":         {backup, "volumes: ['/backup/db:/b:ro']", "host3 host3"},
		"a new companion":         {"volumes: [db:/v]", backup, "host3 host3"},
		"through the loopback":    {local, "network_mode: host", "host3 host3"},
		"a new relative mount":    {"volumes: [db:/v, ./new:/n]", "", "- - host3"},
		"filled where it is told": {"volumes: [./new:/n], deploy: {placement: {constraints: [node.hostname == host2]}}", "", "host2 - host2"},
		"files of the home":       {"volumes: [db:/v, '/etc/keys:/k:ro']", "", "host1 -"},
		"an address of the home":  {"volumes: [db:/v], ports: ['10.0.0.1:80:80']", "", "host1 -"},
		"the home's proxy":        {"volumes: [db:/v], labels: [traefik.enable=true]", "", "host1 -"},
		"data on two hosts":       {backup, "volumes: [log:/v, /backup:/b]", "host1 host1"},
		"one's own certificate":   {"volumes: ['/etc/ssl/certs/site.crt:/c:ro']", "volumes: ['/etc/ssl/certs/ca-certificates.crt:/c:ro']", "host1 -"},
	} {
		site := Site{Home: "host1", ExistingData: &ExistingData{VolumeBindings: []VolumeBinding{
			{Service: "shop_a", Volume: "shop_db", Host: "host3"}, {Service: "shop_b", Volume: "shop_log", Host: "host2"},
		}}}
		app := mustTranslate(t, files{
			"compose.yaml": "services: {a: {image: a, " + c.a + "}, b: {image: a, " + c.b + "}}\nvolumes: {db: {}, log: {}}",
		}.write(t), site)

		var got []string
		for _, s := range app.Services {
			got = append(got, cmp.Or(HostOf(s.Spec.TaskTemplate.Placement.Constraints), "-"))
		}
		for _, v := range app.Volumes {
			got = append(got, v.Host)
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// The project runs on host2, and its home is host1.
func TestWhatAnyHostOffersStaysWithTheProject(t *testing.T) {
	const socket, hub = "volumes: [/var/run/docker.sock:/var/run/docker.sock]", "network_mode: host"
	const gateway = "extra_hosts: ['host.docker.internal:host-gateway']"
	for name, c := range map[string]struct {
		a, b   string
		keptOn string // a's present host
		want   string
	}{
		"a new scheduler":            {socket, "", "", "host2 -"},
		"its next deploy":            {socket, "", "host3", "host3 -"},
		"one that is at home":        {socket, "", "host1", "host1 -"},
		"beside a path of the home":  {socket, "volumes: ['/srv:/srv:ro']", "host2", "host2 host1"},
		"a proxy":                    {socket, "labels: [traefik.enable=true]", "host2", "host1 host1"},
		"a hub and its client":       {hub, gateway, "", "host2 host2"},
		"a hub with a device":        {hub + ", devices: [/dev/ttyUSB0]", gateway, "", "host1 host1"},
		"a client of a host program": {gateway, "", "", "host1 -"},
	} {
		had := &ExistingData{
			KeptOn:         map[string]string{"shop_a": c.keptOn},
			VolumeBindings: []VolumeBinding{{Service: "shop_db", Volume: "shop_db", Host: "host2"}},
		}
		dir := files{"compose.yaml": "services: {a: {image: a, " + c.a + "}, b: {image: a, " + c.b + "}}"}.write(t)
		app := mustTranslate(t, dir, Site{Home: "host1", Host: "host2", ExistingData: had})

		var got []string
		for _, s := range app.Services {
			got = append(got, cmp.Or(HostOf(s.Spec.TaskTemplate.Placement.Constraints), "-"))
		}
		if got := strings.Join(got, " "); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}

		// After compose down, this decides whether the deploy asks the cluster where the project's data is.
		app = mustTranslate(t, dir, Site{Home: "host1", ExistingData: had})
		if app.NeedsHome != strings.Contains(c.want, "host1") {
			t.Errorf("%s: it needs its home: %t", name, app.NeedsHome)
		}
	}
}
