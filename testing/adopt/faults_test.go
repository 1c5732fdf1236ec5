package adopt

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// notesFile is a project whose service logs its starts and stops in a volume, and serves that log. Files in ./gate hold it up.
const notesFile = `
services:
  notes:
    image: busybox
    restart: always
    stop_grace_period: 5m
    ports: ["8080:80"]
    volumes: ["data:/data", "./gate:/gate"]
    healthcheck: {test: test ! -e /gate/hold-start, interval: 1s, start_period: 10m}
    command:
      - sh
      - -c
      - |
        engine=docker
        [ -z "$$MINICTL_REPLICA" ] || engine=minictl
        trap 'touch /gate/stopping; while [ -e /gate/hold-stop ]; do sleep 0.1; done; exit' TERM
        echo $$engine >>/data/index.html
        sync
        touch /gate/$$engine
        [ ! -e /gate/crash-$$engine ] || exit 1
        port=80
        [ ! -e /gate/deaf-$$engine ] || port=81
        httpd -f -p $$port -h /data &
        wait
volumes:
  data: {}
`

func newNotesServer(t *testing.T) *server {
	t.Helper()
	s := newServer(t, "busybox")
	s.write("notes/compose.yaml", notesFile)
	s.sh("cd notes && docker compose up -d --wait")
	return s
}

// starts returns the engines that have started the service, as its visitors see them.
func (s *server) starts() (page string) {
	s.t.Helper()
	s.lab.Eventually(patient, func() (err error) {
		page, err = s.getFrom(":8080", "notes.test", "/")
		return err
	})
	return strings.Join(strings.Fields(page), " ")
}

// TestFailedMove has Docker serve again, with what was written under minictl.
func TestFailedMove(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newNotesServer(t)
	before := s.dockersContainers()

	for gate, cause := range map[string]string{"crash-minictl": `notes_notes`, "deaf-minictl": `127.0.0.1:8080 answered before|port 80`} {
		s.sh("touch notes/gate/" + gate)
		s.want(s.fails("minictl adopt --yes --timeout 15s"), `(?s)minictl: move notes: .*(`+cause+`).*Docker serves notes again`)
		s.want(s.starts(), `minictl docker$`)
		s.want(s.sh("minictl ps -q; minictl service ls -q"), `^$`)
		if now := s.dockersContainers(); now != before {
			t.Errorf("%s: Docker's containers have changed from\n%s\nto\n%s", gate, before, now)
		}
		s.sh("rm notes/gate/" + gate)
	}

	// minictl's volume is now an earlier copy, on which a plain deploy must not start.
	s.sh("cd notes && docker compose down")
	s.want(s.fails("cd notes && minictl deploy"), `(?s)notes_data on host1 is an earlier copy.*minictl adopt notes`)
	s.sh("echo UNUSED=1 >stored.env && minictl env import -p notes stored.env")
	s.sh("cd notes && docker compose up -d --wait && minictl adopt --yes notes")
	s.want(s.starts(), `docker docker minictl$`)

	// A prune takes Docker's containers and network, and the undo says how to get them back.
	s.sh("docker system prune -f")
	s.want(s.fails("minictl adopt --undo --yes notes"), `cd .*notes && docker compose -p notes -f compose.yaml create`)
	s.sh("cd notes && docker compose -p notes create && minictl adopt --undo --yes notes")
	s.want(s.starts(), `docker docker minictl docker$`)
}

// TestInterruptions cuts the power while Docker stops, during the deploy and during an undo, and then presses Ctrl-C.
func TestInterruptions(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newNotesServer(t)

	// begin starts a command that hangs at a gate, and waits until the service has made a file.
	begin := func(gate, line, file string) *lab.Process {
		s.sh(fmt.Sprintf("cd notes/gate && rm -f * && touch %s", gate))
		p := s.Start(s.shell("exec " + line)...)
		s.await("ls notes/gate", file)
		return p
	}
	cutPower := func() {
		s.Halt()
		s.Boot()
		s.boot()
		s.sh("rm notes/gate/*")
		s.await("minictl node ls", `leader`)
		s.want(s.sh("docker ps -q"), `^$`)
		s.await("minictl cluster status", `move of notes between Docker and minictl on host1 was interrupted`)
	}

	begin("hold-stop", "minictl adopt --yes", "stopping")
	s.want(s.fails("minictl adopt --yes"), `another minictl adopt is running`)
	cutPower()
	s.sh("minictl adopt --yes")
	s.want(s.starts(), `^docker docker minictl$`)

	begin("hold-stop", "minictl adopt --undo --yes notes", "stopping")
	cutPower()
	s.sh("minictl adopt --undo --yes notes")
	s.want(s.starts(), `^docker docker( minictl)+ docker$`)

	begin("hold-start", "minictl adopt --yes", "minictl")
	cutPower()
	s.want(s.sh("minictl adopt --yes notes"), `(?s)goes on with its deploy.*(no changes|keep +service)`)
	s.want(s.starts(), `^docker docker( minictl)+ docker( minictl){2,}$`)

	p := begin("hold-stop", "minictl adopt --undo --yes notes", "stopping")
	check(t, p.Signal(syscall.SIGINT))
	s.lab.Eventually(patient, func() error {
		if !strings.Contains(p.Output(), "Going on") {
			return fmt.Errorf("no answer to Ctrl-C:\n%s", p.Output())
		}
		return nil
	})
	s.sh("rm notes/gate/*")
	if code, err := p.Wait(patient); code != 0 || err != nil {
		t.Fatalf("after Ctrl-C: exit code %d, %v:\n%s", code, err, p.Output())
	}
	s.want(s.starts(), `minictl docker$`)
	s.want(s.dockersContainers(), `running \{always 0\}`)
}

// TestOtherServer has what servers collect over the years. Some projects move, and the plan names the rest.
func TestOtherServer(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newServer(t, "busybox")
	s.join("host2") // it has room for every replica, and none of the data
	const idle = "init: true, restart: always, command: sleep 1h"

	// Two projects run different images under one tag, and share an external volume.
	s.sh("docker volume create media && docker network create --subnet 172.30.5.0/24 lan && mkdir -p outside")
	for version, project := range []string{"old", "new"} {
		s.makeImage("app:latest", fmt.Sprint(version))
		s.write(project+"/compose.yaml", `
services:
  app: {image: app, `+idle+`, container_name: `+project+`, volumes: ["media:/media"], networks: {lan: {ipv4_address: 172.30.5.1`+fmt.Sprint(version)+`}}}
volumes: {media: {external: true}}
networks: {lan: {external: true}}
`)
		s.sh("cd " + project + " && docker compose up -d")
	}
	s.sh("docker exec old sh -c 'echo photo >/media/file'")

	// One was started with flags, and has a build, replicas, a profile, a secret and a volume that is a directory.
	s.write("Many Flags/base.yml", `
services:
  worker: {build: ., `+idle+`, environment: {LEVEL: "${LEVEL}"}, volumes: [/scratch], secrets: [key]}
  debug: {image: busybox, `+idle+`, profiles: [debug], volumes: ["${PWD}/conf:/conf", "outside:/outside", "/var/lib/docker/containers:/logs:ro"]}
  paused: {image: busybox, `+idle+`, volumes: ["kept:/kept"]}
secrets: {key: {file: ./key}}
volumes:
  kept: {}
  outside: {driver_opts: {type: none, o: bind, device: "`+s.dir+`/outside"}}
`)
	s.write("Many Flags/prod.yml", `services: {worker: {labels: {tier: prod}}}`)
	s.write("Many Flags/prod.env", "LEVEL=3")
	s.write("Many Flags/key", "tulip")
	s.write("Many Flags/Dockerfile", "FROM nothing.invalid/cannot-be-built")
	s.makeImage("flags-worker", "built")
	const flags = "compose -p flags -f base.yml -f prod.yml --env-file prod.env --profile debug"
	s.sh("cd 'Many Flags' && docker " + flags + " up -d --no-build --scale worker=2 && docker exec flags-paused-1 touch /kept/row && docker stop flags-paused-1")
	s.sh("for i in 1 2; do docker exec flags-worker-$i sh -c \"echo $i >/scratch/slot\"; done; touch outside/here")

	// These stay.
	for _, project := range []string{"edited", "lost"} {
		s.write(project+"/compose.yaml", `services: {app: {image: busybox, `+idle+`, environment: {KEY: tulip}}}`)
		s.sh("cd " + project + " && docker compose up -d")
	}
	s.sh("sed -i s/tulip/rose/ edited/compose.yaml && rm -r lost")
	s.sh("docker tag busybox containrrr/watchtower && docker run -d --init --name tower -v " + dockerd.Socket + ":/s containrrr/watchtower sleep 1h")
	s.sh("mkdir -p /etc/cron.d && echo '0 3 * * * root docker exec old true' >/etc/cron.d/nightly")

	s.want(s.fails("minictl adopt --yes edited new"), `edited cannot move, for the reasons above. Nothing was changed`)
	s.want(s.fails("minictl adopt --yes nosuch"), `no compose project "nosuch"`)
	s.want(s.fails("minictl adopt --undo --yes old"), `old was not adopted`)
	s.want(s.fails("minictl adopt --docker-host unix://"+lab.Socket), `minictl's own socket`)
	s.want(s.sh("minictl service ls -q"), `^$`)

	out := s.sh("minictl adopt --yes")
	s.want(out, `edited-app-1 differs in variable KEY`, `files of lost cannot be read`, `tower updates only Docker's`, `no compose project keep running.*tower`,
		`/etc/cron.d/nightly:1`, `flags-debug-1 mounts /var/lib/docker/containers`, `network lan keeps 172.30.5.0/24`, `Docker keeps running edited, lost`)
	if strings.Contains(out, "tulip") || strings.Contains(out, "rose") {
		t.Error("the plan shows a variable's value")
	}
	s.want(s.sh("docker ps --format '{{.Names}}' | sort"), `^edited-app-1\nlost-app-1\ntower$`)

	const versions = "minictl exec old cat /version /media/file; minictl exec new cat /version; minictl exec new hostname -i"
	s.want(s.sh(versions), `^0\nphoto\n1\n172.30.5.11$`)
	s.want(s.sh("for p in old new; do (cd $p && minictl deploy); done"), `(?s)old: no changes.*new: no changes`)
	s.want(s.sh("for i in 1 2; do minictl exec flags-worker-$i sh -c 'cat /version /scratch/slot /run/secrets/key; echo $LEVEL'; done"),
		`^built\n1\ntulip3\nbuilt\n2\ntulip3$`)
	s.sh("minictl exec flags-debug-1 ls /outside/here")
	s.sh("cd 'Many Flags' && ! minictl service inspect flags_paused && minictl " + flags + " up -d paused && minictl exec flags-paused-1 ls /kept/row")

	s.sh("minictl exec new sh -c 'echo film >>/media/file' && minictl exec flags-worker-2 sh -c 'echo more >>/scratch/slot'")
	s.sh("minictl stack protect new")
	s.want(s.fails("minictl adopt --undo --yes old"), `--confirm[ =]new`)
	s.sh("minictl adopt --undo --yes --confirm new old new flags")
	s.want(s.sh("docker exec old cat /media/file; docker exec flags-worker-2 cat /scratch/slot"), `^photo\nfilm\n2\nmore$`)
}
