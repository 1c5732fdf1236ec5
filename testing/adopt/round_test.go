package adopt

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/tier"
)

var (
	gigabytes = flag.Int("gb", 1, "how many files of 1 GB TestPause adds to the database's volume")
	written   = flag.Int("written", 1, "how many of those files are being written to")
)

// TestRound moves the server to minictl, back, and to minictl again, while a visitor places orders.
func TestRound(t *testing.T) {
	tier.Release(t, "test-adopt")
	s := newShopServer(t)
	v := s.startVisitor()
	before := s.dockersContainers()

	refusal := s.fails("cd shop && minictl deploy")
	s.want(refusal, `minictl adopt shop`)
	plan := s.sh("minictl adopt --dry-run shop")
	s.want(plan, `proxy, shop, wiki, which share network proxy`, `copy +volume shop_data \(\d`, `create +service shop_web`, `has [\d.]+.B free`,
		`other subnets.*proxy \(172\.`, `proxy_traefik gets minictl's`, `are not started: migrate`)
	if strings.Contains(plan, "(empty)") || strings.Contains(plan, "tulip") || strings.Contains(refusal, "network create") {
		t.Errorf("the plan or the refusal says too much:\n%s\n%s", plan, refusal)
	}
	s.want(s.fails("minictl adopt </dev/null"), `nothing was changed`)
	s.want(s.sh("minictl volume ls -q; minictl images -q; minictl service ls -q"), `^$`)
	if now := s.dockersContainers(); now != before {
		t.Fatalf("the plans have changed Docker's containers from\n%s\nto\n%s", before, now)
	}

	// The wiki must keep its version and its host name, whichever engine runs it.
	settle := func(what string) {
		t.Helper()
		t.Logf("%s: the visitor has waited %v; %d orders so far", what, v.settle(), len(v.orders()))
		s.awaitPage("wiki.test", "1")
		s.want(s.sh("ls wiki/data"), `^host-[0-9a-f]{12}\nindex.html$`)
	}

	s.sh("minictl adopt --yes")
	settle("move")
	s.want(s.dockersContainers(), `^(\S+ exited \{no 0\}\n?){5}$`)
	s.want(s.sh("minictl adopt shop"), `Adopted already`)

	s.sh("minictl adopt --undo --yes wiki")
	settle("undo")
	s.want(s.sh("minictl ps -q; minictl service ls -q"), `^$`)
	if now := s.dockersContainers(); now != before {
		t.Errorf("the undo has changed Docker's containers from\n%s\nto\n%s", before, now)
	}

	s.sh("minictl adopt --yes shop")
	settle("second move")

	// Traefik keeps minictl's socket, although Docker listens.
	s.StopDaemon()
	s.RestartDaemon()
	s.sh("cd wiki && minictl compose restart")
	settle("restart")

	// A laptop has the compose files, and none of the data. With --node, the client takes itself for another machine.
	s.sh("mkdir -p laptop/wiki && cp wiki/compose.yaml laptop/wiki && cp -r shop laptop")
	s.want(s.sh("cd laptop/wiki && minictl --node host1 deploy -p wiki"), `no changes`)
	s.want(s.sh("cd laptop/shop && minictl --node host1 deploy -p shop"), `keep +service shop_db`)
	settle("deploys from elsewhere")

	s.await("minictl cluster status", `(?i)all is well`)
	s.sh("cd shop && docker compose start db")
	s.await("minictl cluster status", `(?s)Docker on host1 runs shop.*docker stop .*docker update --restart no .*compose.project=shop `)
	s.want(s.fails("minictl adopt --yes shop"), `shop has been adopted, and Docker runs it again`)
	s.sh(`eval "$(minictl cluster status | grep -o 'docker stop .*))')"`)
	s.await("minictl cluster status", `(?i)all is well`)

	s.want(s.sh("minictl adopt --undo --yes shop"), `Docker's own data of volume shop_data is kept in`)
	settle("undo after Docker has run")
}

// TestPause loses no order while large files are being written to. It logs how long the visitor waits in each move, and in a plain
// stop and start in Docker.
func TestPause(t *testing.T) {
	tier.Release(t, "test-adopt")
	s := newShopServer(t)
	s.sh(fmt.Sprintf("docker exec shop-db-1 sh -c 'for i in $(seq %d); do head -c 1000000000 /dev/urandom >/var/lib/postgresql/table$i; done; sync'", *gigabytes))
	s.write("shop/compose.override.yaml", fmt.Sprintf(`
services:
  writer:
    image: busybox
    init: true
    volumes: ["data:/data"]
    command: [sh, -c, "while sleep 0.2; do for i in $$(seq %d); do dd if=/dev/urandom of=/data/table$$i bs=8k count=1 seek=$$RANDOM conv=notrunc; done; done"]
`, *written))
	s.sh("cd shop && docker compose up -d")
	v := s.startVisitor()

	s.sh(`each() { for p in proxy shop wiki; do (cd $p && docker compose "$@") & done; wait; }; each stop; each start`)
	own := v.settle()
	t.Logf("stop and start in Docker: %v", own)
	for _, command := range []string{"minictl adopt --yes", "minictl adopt --undo --yes shop", "minictl adopt --yes"} {
		s.sh(command)
		wait := v.settle()
		t.Logf("%s: %v, which is %v more", command, wait, wait-own)
	}
}
