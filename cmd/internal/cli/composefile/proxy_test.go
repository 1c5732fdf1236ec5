package composefile

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestLossesBehindAProxyAreSaid(t *testing.T) {
	const rule = "labels: [traefik.http.routers.web.rule=a]"
	for _, c := range []struct{ was, is, want string }{
		{rule, rule, ""},
		{rule, "labels: [traefik.http.routers.web.rule=a, traefik.http.routers.new.rule=b]", ""},
		{rule, "labels: [traefik.http.routers.web.rule=b]", "define differently"},
		{rule, rule + ", deploy: {update_config: {order: stop-first}}", "no replica runs meanwhile"},
		{rule, rule + ", deploy: {replicas: 2, update_config: {order: stop-first}}", ""},
		{rule, "environment: [VIRTUAL_HOST=a]", "through nginx-proxy"},
		{rule, "labels: [traefik.enable=false], deploy: {update_config: {order: stop-first}}", ""},
	} {
		old := serviceOf(t, mustTranslate(t, web(c.was).write(t), afar), "web").Spec
		site := Site{Home: "host1", ExistingData: &ExistingData{Services: []swarm.ServiceSpec{old}}}

		notes := strings.Join(mustTranslate(t, web(c.is).write(t), site).NotesOn([]string{"shop_web"}), "\n")
		if strings.Contains(notes, "can fail") != (c.want != "") || !strings.Contains(notes, c.want) {
			t.Errorf("%s: the notes are %q, want %q", c.is, notes, c.want)
		}
	}
}

func TestOneHostIsAvoidable(t *testing.T) {
	wantText(t, "notes", mustTranslate(t, web("labels: [traefik.enable=true], scale: 2").write(t), afar).Notes,
		"web runs on host1", "x-routes", "--providers.swarm")
}

// The project runs on host2. Other stacks' services with a proxy's labels are kept on host1, the home.
func TestAddedProxyGoesWhereANewProjectsWould(t *testing.T) {
	const socket = ", volumes: [/var/run/docker.sock:/var/run/docker.sock:ro]}"
	for service, want := range map[string]string{
		"front: {image: 'traefik:v3'" + socket:                    "host1",
		"front: {image: lucaslorentz/caddy-docker-proxy" + socket: "host1",
		"front: {image: nginxproxy/nginx-proxy" + socket:          "host1",
		"traefik: {image: own" + socket:                           "host1",
		"cron: {image: mcuadros/ofelia" + socket:                  "host2",
		"front: {image: caddy, network_mode: host}":               "host2",
	} {
		had := &ExistingData{VolumeBindings: []VolumeBinding{{Service: "shop_db", Volume: "shop_db", Host: "host2"}}}
		dir := files{"compose.yaml": "services: {" + service + "}"}.write(t)
		app := mustTranslate(t, dir, Site{Home: "host1", Host: "host2", ExistingData: had})
		if got := HostOf(app.Services[0].Spec.TaskTemplate.Placement.Constraints); got != want {
			t.Errorf("%s: got %s, want %s", service, got, want)
		}
	}
}
