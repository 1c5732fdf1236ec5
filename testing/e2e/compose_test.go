package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

// TestDeployMeansWhatComposeMeans runs one project with docker compose on a single host, and deploys it to two others from
// a machine that has its folder alone. The containers must be alike, from outside and from inside.
func TestDeployMeansWhatComposeMeans(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	single := project(t, start(t, l, "single"))

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
x-spread: true
x-all: &all {image: busybox, init: true, restart: always, stop_grace_period: 1s}
services:
  db:
    <<: *all
    container_name: database
    command: httpd -f -p 5432 -h /data
    healthcheck: {test: "wget -qO- db:5432/row", interval: 200ms, retries: 1000}
    volumes: [./data:/data, ./data/new:/new]
    ports: ["127.0.0.1:5432:5432"]
    networks: {back: {ipv4_address: 172.30.0.2}}
    shm_size: 16m
    tmpfs: ["/scratch:size=1m"]
  migrate:
    image: busybox
    entrypoint: /migrate.sh
    volumes: ["./migrate.sh:/migrate.sh:ro", ./log.txt:/log]
    networks: [back]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *all
    command: httpd -f -p 8080 -h /www
    user: "33"
    read_only: true
    env_file: web.env
    environment: ["PASSWORD=${PASSWORD}", "FORMAT={{.Name}}"]
    labels: {team: shop}
    volumes: ["./site:/www:ro", /www/cache, "./log.txt:/log:ro"]
    secrets: [key, empty]
    ports: ["80:8080"]
    networks: [default, back]
    links: ["db:sql"]
    mem_limit: 64m
    ulimits: {nofile: 512}
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  sidecar: {<<: *all, command: httpd -f -p 9090, network_mode: "service:web"}
  heir: {<<: *all, command: httpd -f, volumes_from: [migrate], depends_on: {migrate: {condition: service_completed_successfully}}}
  left: {<<: *all, command: httpd -f -h /etc, healthcheck: {test: "wget -qO- right/passwd", interval: 200ms, retries: 1000}}
  right: {<<: *all, command: httpd -f -h /etc, healthcheck: {test: "wget -qO- left/passwd", interval: 200ms, retries: 1000}}
  lan: {<<: *all, command: httpd -f, networks: {lan: {ipv4_address: 10.9.0.200}}}
networks:
  lan: {driver: macvlan, driver_opts: {parent: eth0}, ipam: {config: [{subnet: 10.9.0.0/24}]}}
  back: {ipam: {config: [{subnet: 172.30.0.0/24}]}}
secrets: {key: {file: key}, empty: {file: empty}}
`)
	for name, content := range map[string]string{
		".env": "PASSWORD='tu#lip' # quoted\n", "web.env": "URL=\"db://${PASSWORD}@db\"\n", "key": "secret\n", "empty": "", "log.txt": "old\n",
		"data/row": "row\n", "site/index.html": "shop\n", "site/cache/.keep": "", "migrate.sh": "#!/bin/sh\nwget -qO- database:5432/row >>/log\n",
	} {
		p.write(name, content)
	}
	if err := os.Chmod(filepath.Join(p.dir, "migrate.sh"), 0o755); err != nil {
		t.Fatal(err)
	}

	ssh := fmt.Sprintf(`env PATH=%s:"$PATH" minictl --config %s -H ssh://root@%s:2222 `, sshd.Start(t, l, h1, "2222"), t.TempDir(), h1.Addr())
	p.run(l.Client("laptop"), 0, ssh+"deploy --home host2")
	single.dir = p.dir // only now, because its containers write there
	single.must("up", "-d")

	ours, theirs := composed(t, "shop", h1, h2), composed(t, "shop", single.h)
	// Unlike under compose, a job does not get its image's health check, because an unhealthy task is stopped.
	theirs["migrate"].Config.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
	for service, c := range theirs { // and a replica knows its number
		if service != "migrate" {
			c.Config.Env = append(c.Config.Env, "MINICTL_REPLICA=1")
		}
	}
	compareComposed(t, ours, theirs)

	awaitListener(t, l, single.h, theirs["sidecar"].ID, 9090)
	for service, script := range map[string]string{
		"db":      "stat -c '%n %a %u %F' /data /data/* /new; grep ' /scratch \\| /dev/shm ' /proc/mounts; ping -c1 db | head -1",
		"web":     "stat -c '%n %a %u %s' /www/index.html /run/secrets/* /log; cat /run/secrets/key /log; wget -qO- sql:5432/row; id; ulimit -n",
		"heir":    "cat /migrate.sh /log",
		"lan":     "hostname -i",
		"sidecar": "wget -qO- 127.0.0.1:8080",
	} {
		run := func(c placed) string { return c.on.MustMinictl("exec", c.ID, "sh", "-ec", script) }
		if got, want := run(ours[service]), run(theirs[service]); got != want {
			t.Errorf("inside %s:\n%s\nwith compose:\n%s", service, got, want)
		}
	}

	wantMatch(t, "the port on the other host", fetch(t, h1, "http://127.0.0.1:80/"), "shop")
	if conn, err := h1.Dial(t.Context(), "tcp", h2.Addr().String()+":5432"); err == nil {
		conn.Close()
		t.Error("the port on 127.0.0.1 is open to the network")
	}
}

// placed is a container and its host.
type placed struct {
	container.InspectResponse
	on *lab.Host
}

// composed returns the newest container of each of a project's services.
func composed(t *testing.T, project string, hosts ...*lab.Host) map[string]placed {
	t.Helper()
	out := map[string]placed{}
	for _, h := range hosts {
		for id := range strings.FieldsSeq(h.MustMinictl("ps", "-aq", "-f", "label=com.docker.compose.project="+project)) {
			c := inspect[container.InspectResponse](t, h.MustMinictl("inspect", id))
			if service := c.Config.Labels["com.docker.compose.service"]; c.Created > out[service].Created {
				out[service] = placed{c, h}
			}
		}
	}
	return out
}

// compareComposed wants the containers of a deploy to be like compose's, and started after what compose waits for.
func compareComposed(t *testing.T, ours, theirs map[string]placed) {
	t.Helper()
	if len(ours) != len(theirs) || len(ours) == 0 {
		t.Fatalf("services %v, with compose %v", slices.Sorted(maps.Keys(ours)), slices.Sorted(maps.Keys(theirs)))
	}

	for service, c := range theirs {
		got, want := ours[service].settings(t), c.settings(t)
		for key := range want {
			if got[key] != want[key] {
				t.Errorf("%s has %s %s, with compose %s", service, key, got[key], want[key])
			}
		}

		for d := range strings.FieldsFuncSeq(c.Config.Labels["com.docker.compose.depends_on"], func(r rune) bool { return r == ',' }) {
			name, condition, _ := strings.Cut(d, ":")
			before := ours[name].State.StartedAt
			if strings.HasPrefix(condition, "service_completed") {
				before = ours[name].State.FinishedAt
			}
			if began := ours[service].State.StartedAt; instant(t, began).Before(instant(t, before)) {
				t.Errorf("%s started at %s, before %s at %s", service, began, d, before)
			}
		}
	}
}

func instant(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// settings returns what a container's program can notice, as text.
func (c placed) settings(t *testing.T) map[string]string {
	t.Helper()
	config, h := c.Config, c.HostConfig
	var mounts, ports, labels, ulimits []string
	for _, m := range c.Mounts {
		mounts = append(mounts, fmt.Sprint(m.Destination, " ", m.RW))
	}
	for _, u := range h.Ulimits {
		ulimits = append(ulimits, u.String())
	}
	for key, value := range config.Labels {
		if !strings.HasPrefix(key, "com.docker.") && !strings.HasPrefix(key, "io.minictl.") {
			labels = append(labels, key+"="+value)
		}
	}

	for port, bindings := range h.PortBindings {
		for _, b := range bindings {
			if b.HostIP.IsValid() && !b.HostIP.IsUnspecified() {
				b.HostPort = b.HostIP.String() + ":" + b.HostPort
			}
			ports = append(ports, b.HostPort+":"+port.String())
		}
	}

	set := func(all []string) string { return fmt.Sprintf("%q", slices.Sorted(slices.Values(all))) }
	capabilities := strings.ReplaceAll(set(h.CapAdd)+set(h.CapDrop), "CAP_", "") // docker's client adds the prefix
	health, _ := json.Marshal(config.Healthcheck)
	return map[string]string{
		"the command":     fmt.Sprintf("%q %q in %s as %s", c.Path, c.Args, config.WorkingDir, config.User),
		"the environment": set(config.Env), "the mounts": set(mounts), "the ports": set(ports), "the labels": set(labels),
		"a number of networks": strconv.Itoa(len(c.NetworkSettings.Networks)),
		"the health check":     string(health),
		"the limits":           fmt.Sprint(h.Memory, h.MemorySwap, h.MemoryReservation, h.NanoCPUs, h.CPUShares, h.ShmSize, h.Tmpfs, set(ulimits)),
		"the privileges":       fmt.Sprint(h.Privileged, h.ReadonlyRootfs, capabilities, h.Sysctls, h.Devices, len(h.SecurityOpt)),
	}
}
