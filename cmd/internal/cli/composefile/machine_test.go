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
