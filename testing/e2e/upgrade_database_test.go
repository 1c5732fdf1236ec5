package e2e

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/postgres"
)

// database is a PostgreSQL service that the older release has started.
type database struct {
	host      *lab.Host
	container string
	conn      *pgx.Conn // through another host, and open throughout the upgrade
	rows      int
}

func (w *upgrade) startDatabase() {
	t, h1 := w.t, w.hosts[0]
	t.Helper()
	h1.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))
	if _, errOut, code := h1.RunInput(t.Context(), postgres.Password, w.old, "secret", "create", "password", "-"); code != 0 {
		t.Fatal(errOut)
	}
	h1.MustMinictl(slices.Concat([]string{"service", "create", "-q", "--name", "db"}, postgres.ServiceFlags(), []string{"postgres"})...)

	w.db = &database{}
	for _, h := range w.hosts {
		if id := strings.TrimSpace(h.MustMinictl("ps", "-q", "--filter", "name=^db.1")); id != "" {
			w.db.host, w.db.container = h, id
		} else {
			h.MustMinictl("volume", "create", "pgdata") // a decoy
		}
	}

	w.connect()
	if _, err := w.db.conn.Exec(t.Context(), "create table orders (n serial)"); err != nil {
		t.Fatal(err)
	}
}

func (w *upgrade) connect() {
	t := w.t
	t.Helper()
	via := w.hosts[(slices.Index(w.hosts, w.db.host)+1)%len(w.hosts)]
	pool, err := postgres.Pool(t.Context(), w.laptop, via, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()

	w.l.Eventually(patient, func() error {
		c, err := pool.Acquire(t.Context())
		if err == nil {
			conn := c.Hijack()
			t.Cleanup(func() { _ = conn.Close(t.Context()) })
			w.db.conn = conn
		}
		return err
	})
}

// insert adds a row, and checks that all earlier ones are there.
func (d *database) insert(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patient)
	defer cancel()

	var before int
	err := d.conn.QueryRow(ctx, "insert into orders default values returning (select count(*) from orders)").Scan(&before)
	if err != nil || before != d.rows {
		return errf("the database has %d rows, want %d: %v", before, d.rows, err)
	}
	d.rows++
	return nil
}

// wantDatabaseUntouched checks that the connection and the secret are still there, and that the cluster counts the replica.
func (w *upgrade) wantDatabaseUntouched() {
	w.t.Helper()
	if err := w.db.insert(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	wantMatch(w.t, "the secret", w.db.host.MustMinictl("exec", w.db.container, "cat", "/run/secrets/password"), "^"+postgres.Password+"$")
	for _, h := range w.hosts {
		if isManager := h.MustMinictl("info", "-f", "{{.Swarm.ControlAvailable}}") == "true\n"; isManager {
			w.prints(h, "1/1", "service", "ls", "--filter", "name=db", "--format", "{{.Replicas}}")
		}
	}
}

// wantDatabaseBound checks that the newer release has the replica wait for its host, rather than start on a decoy.
func (w *upgrade) wantDatabaseBound() {
	w.t.Helper()
	h := w.db.host
	awaitPrinted(w.l, h, "service volumes", `pgdata.*`+h.Name())

	h.MustMinictl("node", "update", "--availability", "drain", h.Name())
	w.prints(h, "pgdata", "service", "ps", "--no-trunc", "--format", "{{.Error}}", "db")
	w.prints(h, "exited", "inspect", "-f", "{{.State.Status}}", w.db.container)

	h.MustMinictl("node", "update", "--availability", "active", h.Name())
	w.connect()
	if err := w.db.insert(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}
