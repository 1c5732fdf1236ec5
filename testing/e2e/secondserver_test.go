package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// postgresProject is a compose project whose PostgreSQL keeps its data in a folder.
type postgresProject struct {
	*appFolder
	l            *lab.Lab
	h            *lab.Host
	acknowledged int // rows
}

func deployPostgres(t *testing.T) *postgresProject {
	t.Helper()
	l := lab.New(t)
	p := &postgresProject{appFolder: newAppFolder(t, "app"), l: l, h: start(t, l, "host1")}
	p.h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p.h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))

	p.write("compose.yaml", postgresFile("db", "postgres"))
	p.run(p.h, 0, "mkdir -m 777 data && minictl deploy")
	p.insertRows("app_db")
	return p
}

func postgresFile(service, image string) string {
	return fmt.Sprintf(`services:
  %s:
    image: %s
    environment: {POSTGRES_PASSWORD: tulip, PGPASSWORD: tulip}
    volumes: ["./data:/var/lib/postgresql"]
    deploy: {update_config: {monitor: 100ms}, restart_policy: {condition: any, delay: 100ms}}
`, service, image)
}

// insertRows writes through a service, which must have all rows that any server has acknowledged.
func (p *postgresProject) insertRows(service string) {
	p.t.Helper()
	p.l.Eventually(patient, func() error {
		if out, errOut, code := p.h.Minictl("service", "exec", service, "pg_isready", "-h", "127.0.0.1"); code != 0 {
			return errf("pg_isready: %s%s", out, errOut)
		}
		return nil
	})

	count := p.h.MustMinictl("service", "exec", service, "psql", "-U", "postgres", "-Atq", "-c",
		"create table if not exists t (n int); insert into t select generate_series(1, 200); select count(*) from t")
	p.acknowledged += 200
	if strings.TrimSpace(count) != fmt.Sprint(p.acknowledged) {
		p.t.Fatalf("%s has %s of %d acknowledged rows", service, count, p.acknowledged)
	}
}

func TestSecondPostgresIsRefused(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	p := deployPostgres(t)

	wantMatch(t, "compose run", p.run(p.h, 0, "! minictl compose run --rm db"), `second PostgreSQL.*another command.*shared-data=true`)
	wantMatch(t, "a client", p.run(p.h, 0, `minictl compose run --rm db psql -h db -U postgres -Atc 'select count(*) from t'`), `^200\s*$`)

	p.write("compose.yaml", "name: shop\n"+postgresFile("db", "postgres"))
	wantMatch(t, "the plan", p.run(p.h, 1, "minictl deploy"), `(?s)shop_db would write to \S+/data, as stack app does.*--confirm app`)
	out := p.run(p.h, 1, "minictl deploy --confirm app")
	wantMatch(t, "a renamed project", out, `(?s)shop_db shares \S+/data with app_db.*second PostgreSQL.*minictl stack rm app`)
	p.insertRows("app_db")

	p.run(p.h, 0, "minictl stack rm app && minictl deploy")
	p.insertRows("shop_db")
}

func TestSecondPostgresInDisguise(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := deployPostgres(t)
	h := p.h

	t.Log("a renamed service with another image")
	h.MustMinictl("tag", "postgres", "postgis:18")
	p.write("compose.yaml", postgresFile("pg", "postgis:18"))
	wantMatch(t, "deploy", p.run(h, 1, "minictl deploy"), `beside app_db.*--prune`)
	p.run(h, 0, "minictl stack deploy -d -c compose.yaml app")
	awaitPrinted(p.l, h, "service ps --no-trunc app_pg", `second PostgreSQL.*no longer have app_db`)
	p.insertRows("app_db")
	p.run(h, 0, "minictl stack deploy -d --prune -c compose.yaml app")
	p.insertRows("app_pg")

	t.Log("a script, on a part of a folder that was renamed while the daemon was down")
	h.KillDaemon()
	p.write("start.sh", "#!/bin/sh\nexec /usr/lib/postgresql/*/bin/postgres -k /tmp -D /pg\n")
	p.run(h, 0, "mv data moved && ln -s moved data2 && chmod +x start.sh")
	h.Daemon()
	fails(t, h, 125, "second PostgreSQL", "run", "-d", "-u", "postgres",
		"-v", p.dir+"/data2/data:/pg", "-v", p.dir+"/start.sh:/bin/start:ro", "postgres", "start")
	p.run(h, 0, "mv moved data")
	p.insertRows("app_pg")

	t.Log("three at once")
	h.MustMinictl("service", "scale", "app_pg=0")
	p.run(h, 0, `for n in 1 2 3; do minictl run -d -e POSTGRES_PASSWORD=x -v $PWD/data:/var/lib/postgresql postgres & done; wait`)
	running := strings.Fields(h.MustMinictl("ps", "-q"))
	if len(running) != 1 {
		t.Fatalf("%d servers run", len(running))
	}
	h.MustMinictl("rm", "-f", running[0])
	h.MustMinictl("service", "scale", "app_pg=1")
	p.insertRows("app_pg")
}

func TestUnknownServerIsRecognised(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "app")
	const file = `
volumes: {data: {name: data}}
services:
  db:
    image: busybox
    command: [sh, -c, 'exec 3<>/d/db; echo open; httpd -f']
    volumes: ["data:/d"]
    deploy: {update_config: {monitor: 100ms}}
`
	p.write("compose.yaml", file)
	p.run(h, 0, "minictl deploy")
	awaitPrinted(l, h, "service logs app_db", "open")

	wantMatch(t, "compose run", p.run(h, 0, "! minictl compose run -d db"), "a second server")
	wantMatch(t, "another program", p.run(h, 0, "minictl run -d -v data:/d busybox touch /d/x"), `app_db\S+ can also write to volume data`)

	p.run(h, 0, "minictl compose run -d -l io.minictl.shared-data=true db")
	p.write("compose.yaml", file+"    labels: [io.minictl.shared-data=true]\n")
	p.run(h, 0, "minictl deploy -p twin --confirm app")
}
