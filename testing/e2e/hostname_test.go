package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

const hostnamesFile = `x-server: &server
  image: busybox
  command: httpd -f -h /etc
  stop_signal: SIGKILL
  restart: always
  environment: [VERSION]
  healthcheck: {test: "true", interval: 100ms}
  deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host2]}}
services:
  mq: {<<: *server, volumes: [/data]}
  cluster: {<<: *server, volumes: [/data], scale: 2}
  odd_name: {<<: *server, volumes: [/data],
    deploy: {mode: global, update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host2]}}}
  client: {<<: *server, environment: [], deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host1]}}}
`

// TestReplicaKeepsItsHostname asks a worker's replicas for their host names from another host, by those very names.
func TestReplicaKeepsItsHostname(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", hostnamesFile)
	p.run(manager, 0, "VERSION=1 minictl deploy")
	wantMatch(t, "a replica without data", p.run(manager, 0, "minictl compose exec -T client hostname"), `^[0-9a-f]{12}\n$`)
	global := strings.TrimSpace(p.run(manager, 0, "minictl compose exec -T odd_name hostname"))
	wantMatch(t, "a global service's replica", global, `^shop-odd-name-[0-9a-f]{6}-\w{12}$`)
	wantMatch(t, "its container", worker.MustMinictl("inspect", "-f", "{{.Name}}", global), `^/shop_odd_name\.`)

	p.run(manager, 0, "VERSION=2 minictl deploy")
	for _, name := range []string{"shop-mq-1", "shop-cluster-1", "shop-cluster-2", global} {
		for _, from := range []string{"client", "mq"} {
			answer := p.run(manager, 0, "minictl compose exec -T "+from+" wget -qO- http://"+name+"/hostname")
			wantMatch(t, "the answer to "+from, answer, "^"+name+`\n$`)
		}
	}
}
