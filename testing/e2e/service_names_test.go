package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// peersStack has a program that finds its peers and never listens, beside a database without replicas.
const peersStack = `
services:
  db: {image: busybox, networks: [default], deploy: {replicas: 0}}
  peer:
    image: busybox
    init: true
    networks: [default, shared]
    command: [sh, -c, 'until [ $$(nslookup -type=a tasks.peer. | grep -c ^Name) = 2 ]; do sleep 0.1; done; echo found; exec sleep 999']
    deploy:
      mode: global
      update_config: {monitor: 1h}
      placement: {constraints: [engine.labels.disk==ssd]}
networks: {shared: {}}
`

// TestNamesBeforeReadiness follows a stack whose replicas are never ready, up to its removal with a host down.
func TestNamesBeforeReadiness(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1", "--label", "disk=ssd"), start(t, l, "host2", "--label", "disk=ssd")
	join(t, h1, h2)
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	if _, said, code := h1.RunInput(t.Context(), peersStack, program, "stack", "deploy", "-c", "-", "z"); code != 0 {
		t.Fatal(said)
	}

	logs := h1.Start(program, "service", "logs", "-f", "z_peer")
	h1.MustMinictl("service", "create", "-d", "--name", "a_db", "--network", "name=z_shared,alias=db", "--init", "busybox", "httpd", "-f")
	l.Eventually(soon, func() error {
		if strings.Count(logs.Output(), "found") != 2 {
			return errf("the peers say %q\n%s", logs.Output(), h1.MustMinictl("service", "ps", "--no-trunc", "z_peer"))
		}
		return nil
	})

	peer := strings.TrimSpace(h1.MustMinictl("ps", "-q", "-f", "name=z_peer"))
	l.Eventually(soon, func() error {
		if _, said, code := h1.Minictl("exec", peer, "nc", "a_db", "80"); code != 0 {
			return errf("the other database: %s", said)
		}
		return nil
	})

	services := func(format string) string {
		return strings.TrimSpace(h1.MustMinictl("network", "inspect", "-v", "-f", format, "z_default"))
	}
	wantMatch(t, "the network's services", services("{{range $name, $s := .Services}}{{$name}}={{len $s.Tasks}} {{end}}"), `^z_db=0 z_peer=2$`)
	fails(t, h1, 1, regexp.QuoteMeta(services("{{.Services.z_db.VIP}}"))+`\): Connection refused`, "exec", peer, "nc", "db", "80")

	h2.Halt()
	h1.MustMinictl("service", "rm", "a_db")
	h1.MustMinictl("stack", "rm", "z")
	wantMatch(t, "the stack's networks", h1.MustMinictl("network", "ls", "-q", "-f", "name=z_"), `^$`)
}
