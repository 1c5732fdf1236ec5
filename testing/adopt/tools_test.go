package adopt

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/dockerd"
	"github.com/minictl/minictl/testing/tier"
)

// TestDebian12 moves a project that compose 1 has started from another folder, and has updated since.
func TestDebian12(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newServerWith(t, dockerd.Bookworm, "busybox")
	s.write("shop/docker-compose.yml", `
version: "3"
services:
  db: {image: busybox, init: true, restart: always, command: httpd -f -h /db, volumes: [/db], environment: {LEVEL: "${LEVEL}"}}
  web: {image: busybox, init: true, restart: always, command: httpd -f, environment: {DB: shop_db_1}, depends_on: [db]}
`)
	for _, level := range []string{"1", "2"} {
		s.sh("echo LEVEL=" + level + " >prod.env && docker-compose -f shop/docker-compose.yml --env-file prod.env up -d --scale web=2")
		s.sh("docker exec shop_db_1 sh -c 'echo row" + level + " >>/db/index.html'")
	}
	s.want(s.sh("docker inspect -f '{{.Config.Env}}' shop_db_1"), `affinity:container`, `LEVEL=2`)
	hostname := s.sh("docker exec shop_db_1 hostname")

	s.want(s.sh("minictl adopt --yes"), `minictl deploy -p shop -f docker-compose.yml --env-file \S+/prod.env`)
	s.want(s.sh("minictl exec shop_web_1 sh -c 'wget -qO- $DB'; minictl exec shop_db_1 hostname"), `^row1\nrow2\n`+hostname+`$`)
	s.want(s.sh("minictl exec shop_db_1 ping -c1 -W20 shop_web_2"), ` 0% packet loss`)

	s.sh("minictl exec shop_db_1 sh -c 'echo row3 >>/db/index.html' && minictl adopt --undo --yes shop")
	s.want(s.sh("docker exec shop_db_1 cat /db/index.html"), `^row1\nrow2\nrow3$`)
}

// TestPortainersStack imitates Portainer, which runs compose in its container: the files are in its volume, and Docker takes the relative
// mounts for paths of the host.
func TestPortainersStack(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newServer(t, "busybox")
	stack := s.dir + "/data/compose/5"
	s.write("data/compose/5/docker-compose.yml", `
services:
  db: {image: busybox, init: true, restart: always, command: httpd -f, volumes: ["./db:/db"], environment: {PASSWORD: "${PASSWORD}"}}
`)
	s.sh("docker run -d --init --name portainer -v " + dockerd.Socket + ":/run/docker.sock -v portainer:" + s.dir + "/data busybox sleep 1h")
	s.sh("cd " + stack + " && PASSWORD=tulip docker compose -p shop up -d && docker exec shop-db-1 sh -c 'echo row >/db/table'")
	s.sh(`own=$(docker volume inspect -f '{{.Mountpoint}}' portainer)/compose/5 && mkdir -p $own && echo PASSWORD=tulip >$own/stack.env &&
		mv data/compose/5/docker-compose.yml $own`)

	// Another tool has left a network whose gateway Docker reports with a prefix length, and has connected the database to one.
	s.sh("docker network create --ipv6 --subnet fd00:107::/64 six && docker network create app && docker network connect app shop-db-1")
	container := s.sh("docker inspect -f '{{.Id}} {{.State.StartedAt}}' shop-db-1")

	cure := regexp.MustCompile(`install -D .*`).FindAllString(s.fails("minictl adopt --yes"), -1)
	s.sh(strings.Join(cure, " && "))
	s.want(s.fails("minictl adopt --yes"), `is on network app`, `app: \{external: true\}`)
	s.sh(`sed -i 's/volumes:/networks: [default, app], &/; $a networks: {app: {external: true}}' data/compose/5/docker-compose.yml`)
	s.want(s.sh("docker inspect -f '{{.Id}} {{.State.StartedAt}}' shop-db-1"), container)

	deploy := regexp.MustCompile(`cd .* && minictl deploy .*`).FindString(s.sh("minictl adopt --yes"))
	s.want(s.sh("minictl exec shop-db-1 sh -c 'cat /db/table; echo $PASSWORD'"), `^row\ntulip$`)
	s.want(s.sh(deploy), `no changes`)
}
