//go:build traefik

package e2e

import (
	"encoding/json"
	"os/exec"
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestTraefikItself asks Traefik's real provider, built by make test-traefik, for its back ends and connects to them.
func TestTraefikItself(t *testing.T) {
	bin, err := exec.LookPath("minictl-traefik")
	if err != nil {
		t.Fatal("no minictl-traefik in PATH: run make test-traefik")
	}

	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustDocker("swarm", "init")
	h.MustDocker("network", "create", "-d", "overlay", "web")

	for name, labels := range map[string][]string{
		"shop":   {"traefik.http.routers.shop.rule=Host(`shop.example`)", "traefik.http.routers.shop.middlewares=zip", "traefik.http.middlewares.zip.compress=true"},
		"vip":    {"traefik.swarm.lbswarm=true"},
		"hidden": {"traefik.enable=false"},
	} {
		args := []string{"service", "create", "--quiet", "--name", name, "--replicas", "2", "--network", "web", "-p", "80",
			"--label", "traefik.swarm.network=web", "--label", "traefik.http.services." + name + ".loadbalancer.server.port=80"}
		for _, label := range labels {
			args = append(args, "--label", label)
		}
		h.MustDocker(append(append(args, "busybox"), server(name)...)...)
	}

	var found struct {
		Routers map[string]struct {
			Rule, Service string
			Middlewares   []string
		}
		Services map[string]struct {
			LoadBalancer struct{ Servers []struct{ URL string } }
		}
	}

	out := h.MustRun(bin, "unix://"+lab.Socket)
	if err := json.Unmarshal([]byte(out), &found); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	if r := found.Routers["shop"]; r.Rule != "Host(`shop.example`)" || r.Service != "shop" || !slices.Equal(r.Middlewares, []string{"zip"}) {
		t.Errorf("router shop: %+v", r)
	}
	if r := found.Routers["vip"]; r.Rule != "Host(`vip`)" {
		t.Errorf("router vip: %+v", r)
	}

	for name, n := range map[string]int{"shop": 2, "vip": 1, "hidden": 0} {
		servers := found.Services[name].LoadBalancer.Servers
		if len(servers) != n {
			t.Errorf("%s has servers %v, want %d of them", name, servers, n)
		}
		for _, s := range servers {
			wantMatch(t, s.URL, h.MustMinictl("run", "--rm", "--network", "web", "busybox", "wget", "-qO-", s.URL), "^version "+name)
		}
	}
}
