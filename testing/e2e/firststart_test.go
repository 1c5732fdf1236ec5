package e2e

import (
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// importingFile has a database whose check fails during the import, because the temporary server has no TCP port. The check counts
// its failures in a file.
const importingFile = `services:
  db:
    image: postgres
    restart: always
    environment: {POSTGRES_PASSWORD: tulip}
    volumes: ["data:/var/lib/postgresql", "./import:/docker-entrypoint-initdb.d:ro"]
    healthcheck:
      test: pg_isready -h 127.0.0.1 || { echo >>/tmp/failures; false; }
      interval: 500ms
      retries: 3
  app:
    image: busybox
    command: sleep 1d
    init: true
    restart: always
    depends_on: {db: {condition: service_healthy}}
volumes:
  data:
`

// TestFirstImportIsNotInterrupted deploys a PostgreSQL whose first import outlasts its health check. The image would not repeat it.
func TestFirstImportIsNotInterrupted(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", importingFile)
	p.write("import/1.sql", "create table customers ();")
	p.write("import/2.sh", "until [ -e /tmp/go-on ]; do sleep 0.1; done")
	p.write("import/3.sql", "create table orders ();")
	deploy := h.Start(p.shell("minictl deploy")...)

	const tables = "select string_agg(tablename, ' ' order by tablename) from pg_tables where schemaname = 'public'"
	const tenFailuresDuringImport = `psql -U postgres -c 'table customers' && [ $(wc -l </tmp/failures) -ge 10 ]`
	l.Eventually(patient, func() error {
		if out, errOut, code := h.Minictl("service", "exec", "shop_db", "sh", "-c", tenFailuresDuringImport); code != 0 {
			return errf("the import has not outlasted the check: %s%s\n%s", out, errOut, deploy.Output())
		}
		return nil
	})
	h.MustMinictl("service", "exec", "shop_db", "touch", "/tmp/go-on")

	if code, err := deploy.Wait(deployTime); code != 0 || err != nil {
		t.Fatalf("the deploy exits with %d: %v\n%s", code, err, deploy.Output())
	}
	wantMatch(t, "the tables", h.MustMinictl("service", "exec", "shop_db", "psql", "-U", "postgres", "-Atc", tables), `^customers orders\n$`)
}
