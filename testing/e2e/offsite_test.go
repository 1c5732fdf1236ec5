package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

var (
	resticProgram = flag.String("restic", "../../bin/restic", "the restic that the hosts get")
	weedProgram   = flag.String("weed", "", "SeaweedFS's program, to keep the backups of TestBackupAfterLossOfAllServers in S3")
)

const (
	repositoryPassword = "correct horse $taple"
	storageKey         = "wJal/K7$MDENG+bPxRfiCY"
)

// offsite is a repository outside the lab's clusters.
type offsite struct {
	*appFolder // has the files pw and keys
	location   string
}

func newOffsite(t *testing.T) *offsite {
	t.Helper()
	o := &offsite{appFolder: newAppFolder(t, "safe"), location: filepath.Join(t.TempDir(), "repository")}
	o.write("pw", "\ufeff"+repositoryPassword+"\r\n")
	o.write("keys", "export AWS_ACCESS_KEY_ID=AKIATEST\nexport AWS_SECRET_ACCESS_KEY='"+storageKey+"'\n")
	return o
}

func (o *offsite) initArgs(more ...string) []string {
	return append([]string{"backup", "init", o.location, "--password-file", o.dir + "/pw", "--env-file", o.dir + "/keys"}, more...)
}

// script runs commands that use plain restic.
func (o *offsite) script(h *lab.Host, commands string) string {
	o.t.Helper()
	return o.run(h, 0, "set -e; . ./keys; export RESTIC_PASSWORD_FILE=pw RESTIC_REPOSITORY="+o.location+"\n"+commands)
}

// useS3 moves the repository to a SeaweedFS in the lab.
func (o *offsite) useS3(l *lab.Lab) {
	server := l.Host("s3")
	o.write("s3.json", `{"identities": [{"name": "shop", "actions": ["Admin", "Read", "Write", "List"],
		"credentials": [{"accessKey": "AKIATEST", "secretKey": "`+storageKey+`"}]}]}`)
	weed := server.Start(*weedProgram, "server", "-dir", o.t.TempDir(), "-ip", server.Addr().String(), "-master.telemetry=false",
		"-master.volumeSizeLimitMB", "256", "-volume.max", "32", "-s3", "-s3.config", o.dir+"/s3.json")
	address := server.Addr().String() + ":8333"
	o.location = "s3:http://" + address + "/shop"
	l.Eventually(deployTime, func() error {
		conn, err := server.Dial(o.t.Context(), "tcp", address)
		if err != nil {
			return errf("%w: %s", err, weed.Output())
		}
		return conn.Close()
	})
}

// removeRestic hides this machine's restic from a host.
func removeRestic(h *lab.Host) {
	h.MustRun("sh", "-ec", `IFS=:; for d in $PATH; do [ ! -x $d/restic ] || mount --bind /dev/null $d/restic; done`)
}

func installRestic(t *testing.T, h *lab.Host) {
	t.Helper()
	program, err := os.ReadFile(*resticProgram)
	if err != nil {
		t.Fatalf("no restic: run make test-deps: %v", err)
	}
	removeRestic(h)
	h.MustRun("sh", "-ec", "mountpoint -q /usr/local/bin || mount -t tmpfs -o mode=755 none /usr/local/bin")
	if err := os.WriteFile(h.Path("/usr/local/bin/restic"), program, 0o755); err != nil {
		t.Fatal(err)
	}
}

// typeOn runs a command, which may take as long as a deploy, and checks its exit code and all that it prints.
func (o *offsite) typeOn(h *lab.Host, code int, pattern string, args ...string) string {
	o.t.Helper()
	line := "minictl " + strings.Join(args, " ")
	out := o.run(h, code, line)
	o.t.Logf("%s# %s\n%s", h.Name(), line, out)
	wantMatch(o.t, line, out, "(?s)"+pattern)
	return out
}

// visitShop returns the page of shop.internal and its certificate, once a browser that trusts root gets it.
func visitShop(l *lab.Lab, from, to *lab.Host, root string) (page string, certificate *x509.Certificate) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(root))
	visitor := http.Client{Timeout: soon, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return from.Dial(ctx, network, to.PublicAddr().String()+":443")
		},
	}}
	l.Eventually(patient, func() error {
		answer, err := visitor.Get("https://shop.internal/")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		if answer.StatusCode != http.StatusOK {
			return errf("%s: %s", answer.Status, body)
		}
		page, certificate = string(body), answer.TLS.PeerCertificates[0]
		return err
	})
	return page, certificate
}

const offsiteShop = `services:
  db:
    image: postgres
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: ["pgdata:/var/lib/postgresql"]
    ports: ["5432:5432"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 500ms, start_period: 2m}
    deploy: {placement: {constraints: [node.hostname==host2]}, update_config: {monitor: 100ms}}
  web:
    build: web
    command: httpd -f -p 8000 -h /www
    depends_on: [db]
    x-routes: [shop.internal:8000]
    volumes: [{type: bind, source: ./uploads, target: /uploads, x-copies: {every: 1h, host: host1}}]
    deploy: {update_config: {monitor: 100ms}}
volumes:
  pgdata: {x-copies: {every: 1h}}
secrets:
  password: {file: password}
`

// TestBackupAfterLossOfAllServers brings a site from a manager and a worker back on one bare server, as docs/backup.md does.
func TestBackupAfterLossOfAllServers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	if *weedProgram != "" {
		o.useS3(l)
	}
	laptop, manager, worker := l.Client("laptop"), start(t, l, "host1"), l.Host("host2")
	worker.Daemon()
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	manager.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))
	sql := func(h *lab.Host, query string) string {
		return h.MustMinictl("service", "exec", "shop_db", "sh", "-c", `PGPASSWORD=$(cat /run/secrets/password) psql -h db -U postgres -Atqc "$0"`, query)
	}

	shop := newAppFolder(t, "shop")
	shop.write("compose.yaml", offsiteShop)
	shop.write("password", "tulip")
	shop.write("uploads/photo", "sunset")
	shop.write("web/index.html", "built here")
	shop.write("web/Dockerfile", "FROM busybox\nCOPY index.html /www/\n")
	shop.run(manager, 0, "minictl env set TOKEN=orchid && minictl deploy && minictl volume create scratch && minictl stack protect")
	wantMatch(t, "a worker", shop.run(worker, 1, "minictl env get TOKEN"), `manager`)
	wantNotStored(t, worker, "stack-env")
	wantNotStored(t, manager, "orchid")
	sql(manager, "create table orders as select generate_series(1, 1000) n")
	root := manager.MustMinictl("route", "ca")
	_, certificate := visitShop(l, laptop, manager, root)

	removeRestic(manager)
	o.typeOn(manager, 1, `missing on host1.*\n +apt-get install restic`, o.initArgs()...)
	installRestic(t, manager)
	o.typeOn(manager, 0, `Created a new repository`, o.initArgs("--every", "0")...)
	o.typeOn(manager, 0, `Left out: volume scratch: it has no copies.*Saved backup`, "backup now")
	wantNotStored(t, manager, repositoryPassword, storageKey)
	if found, _, code := manager.Run(t.Context(), "grep", "-F", "-e", repositoryPassword, "-e", storageKey, manager.Dir()+"/daemon.log"); code != 1 {
		t.Errorf("grep for the credentials: exit code %d: %s", code, found)
	}

	manager.Halt()
	worker.Halt()
	if err := os.RemoveAll(shop.dir); err != nil {
		t.Fatal(err)
	}

	fresh := l.PublicHost("fresh")
	s := bareServers(t, l, laptop, fresh)
	s.want(t, 0, `new, encrypted cluster`, "node", "add", sshTo(fresh))
	s.want(t, 0, `CERTIFICATE`, "route", "ca") // the new cluster makes a CA of its own
	s.want(t, 0, `backups of another cluster.*minictl backup restore`, o.initArgs()...)
	s.want(t, 1, `nothing to back up`, "backup", "now")
	s.want(t, 0, `host2 is replaced by fresh.*volume scratch.*Restored backup.*https://shop.internal +answers on`, "backup", "restore", "--force")

	wantMatch(t, "rows", sql(fresh, "select count(*), sum(n) from orders"), `^1000\|500500\n$`)
	wantMatch(t, "the bind mount", fresh.MustMinictl("service", "exec", "shop_web", "cat", "/uploads/photo"), `^sunset$`)
	if page, served := visitShop(l, laptop, fresh, root); page != "built here" || !served.Equal(certificate) {
		t.Errorf("the site serves %q with certificate %v, and had %v", page, served.SerialNumber, certificate.SerialNumber)
	}
	wantMatch(t, "the CA", fresh.MustMinictl("route", "ca"), regexp.QuoteMeta(root))
	s.want(t, 0, `1 .*deployed`, "stack", "history", "shop")
	s.want(t, 0, `orchid`, "env", "get", "-p", "shop", "TOKEN")
	s.want(t, 0, `shop .* protected`, "stack", "ls")
	awaitPrinted(l, fresh, "volume copies", `shop_pgdata +fresh .* ago .*every 1h`)

	manual, err := os.ReadFile("../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	o.script(fresh, string(regexp.MustCompile("(?s)```sh\n(.*?)```").FindSubmatch(manual)[1]))
	wantMatch(t, "without minictl", o.run(fresh, 0, "find pgdata -name pg_control -size +0"), `global/pg_control`)
}

const offsiteNotes = `x-app: &app
  image: busybox
  command: sh -c 'test -e /data/rows || echo empty > /data/rows; exec sleep 3600'
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}}
services:
  store: {<<: *app, volumes: ["rows:/data", "wal:/wal", "/etc/localtime:/etc/localtime"]}
  migrate: {<<: *app, command: "true", restart: "no"}
  cache: {<<: *app, volumes: ["cached:/data"], depends_on: {migrate: {condition: service_completed_successfully}}}
  files: {<<: *app, volumes: [{type: bind, source: ./files, target: /data, x-copies: false}]}
volumes:
  rows: {x-copies: {every: 1h}}
  wal:
  cached: {x-copies: false}
`

func deployNotes(t *testing.T, h *lab.Host) *appFolder {
	t.Helper()
	p := newAppFolder(t, "notes")
	p.write("compose.yaml", offsiteNotes)
	p.run(h, 0, "minictl deploy")
	writeNotes(h, "first")
	return p
}

func writeNotes(h *lab.Host, text string) {
	h.MustMinictl("service", "exec", "notes_store", "sh", "-c", "echo "+text+" | tee /data/rows /wal/log")
}

func wantNotes(t *testing.T, h *lab.Host, text string) {
	t.Helper()
	wantMatch(t, "the volumes", h.MustMinictl("service", "exec", "notes_store", "cat", "/data/rows", "/wal/log"), "^"+text+"\n"+text+"\n$")
}

// TestBackupOfOneHost tries a volume's restore, thinning, and each problem that a repository can have.
func TestBackupOfOneHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	o, h := newOffsite(t), start(t, l, "host1")
	installRestic(t, h)
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	deployNotes(t, h)

	o.typeOn(h, 1, `not set up.*minictl backup init`, "backup ls")
	o.typeOn(h, 0, `directory of host1.*only on request`, o.initArgs("--every 0")...)
	o.write("wrong", "guess")
	o.typeOn(h, 1, `password is not that of the repository`, "backup update --password-file wrong")
	o.typeOn(h, 0, `Saved backup`, "backup now")
	o.typeOn(h, 0, `Volumes: +notes_rows, notes_wal\n.*notes_cached.*bind mount \S+/files`, "backup status")
	o.typeOn(h, 1, `only into a cluster without services`, "backup restore --force")

	writeNotes(h, "second")
	o.typeOn(h, 1, `restores notes_rows, notes_wal on host1.*nothing was changed`, "backup restore notes_rows")
	o.typeOn(h, 0, `leaves out notes_wal.*new volume rescue on host1.*minictl --node host1 run`, "backup restore notes_rows --as rescue")
	o.typeOn(h, 0, `first`, "run --rm -v rescue:/r busybox grep -r . /r")
	o.typeOn(h, 1, `host1 has a volume rescue already`, "backup restore notes_rows --as rescue")
	o.typeOn(h, 0, `rescue`, "volume rm rescue")
	wantNotes(t, h, "second")
	o.typeOn(h, 0, `replaces is kept.*Restored`, "backup restore notes_rows --force")
	wantNotes(t, h, "first")

	writeNotes(h, "third")
	o.typeOn(h, 0, `only on request. Kept: the last 1,`, "backup update --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0")
	o.typeOn(h, 0, `Removing old backups`, "backup now")
	o.typeOn(h, 0, `^ID[^\n]*\n[^\n]* \* +complete[^\n]*\n$`, "backup ls")

	o.script(h, "mv $RESTIC_REPOSITORY sound")
	o.typeOn(h, 1, `found no repository`, "backup now")
	awaitPrinted(l, h, "cluster status", `off-site backup has failed`)
	o.script(h, `cp -a sound $RESTIC_REPOSITORY
		printf rotten | dd of=$(ls -S $RESTIC_REPOSITORY/data/*/* | head -1) bs=1 seek=100 conv=notrunc`)
	o.typeOn(h, 1, `repository is damaged`, "backup check")
	awaitPrinted(l, h, "cluster status", `damaged`)
	o.script(h, "cp -a sound/. $RESTIC_REPOSITORY")
	o.typeOn(h, 0, `No errors`, "backup check")
	if out := h.MustMinictl("backup", "status"); strings.Contains(out, "damaged") {
		t.Errorf("after a repair:\n%s", out)
	}

	o.typeOn(h, 0, `stay`, "backup disable --force")
	o.typeOn(h, 1, `not set up`, "backup status")
}

// TestBackupInterrupted kills the leader during a scheduled backup over sftp, and a new cluster's manager during its restore.
func TestBackupInterrupted(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := breakable(t)
	o, nas := newOffsite(t), l.Host("nas")
	overSSH := fmt.Sprintf("-o 'sftp.command=%s/ssh root@%s -s sftp'", sshd.Start(t, l, nas, "22"), nas.Addr())
	o.location = "sftp:root@" + nas.Addr().String() + ":" + o.location

	h1, h2 := pair(t, l)
	h3 := start(t, l, "host3")
	h3.MustMinictl(append(joinArgs(t, h1), h1.Addr().String())...)
	installRestic(t, h1)
	removeRestic(h2)
	installRestic(t, h3)
	h2.MustMinictl("node", "update", "--availability", "pause", "host1") // a backup is whole only while the data's daemon runs
	project := deployNotes(t, h2)
	h2.MustMinictl("node", "update", "--availability", "active", "host1")
	h2.MustMinictl("volume", "copy", "notes_rows", "host3", "--every", "1h")
	awaitPrinted(l, h1, "node ls", `(?s)voter.*voter.*voter`)

	arm(t, h1, "backup-last-file kill")
	o.typeOn(h1, 0, `host2 cannot stand in`, o.initArgs(overSSH)...)
	awaitSlowly := func(command, pattern string) {
		l.Eventually(deployTime, func() error {
			if out, _, _ := h3.Minictl(strings.Fields(command)...); !regexp.MustCompile(pattern).MatchString(out) {
				return errf("%s: want /%s/ in:\n%s", command, pattern, out)
			}
			return nil
		})
	}
	awaitSlowly("node ls", `host1 .*Down`)
	awaitSlowly("backup status", `Volumes: +notes_rows, notes_wal`)
	o.typeOn(h2, 0, `^\w{12}\n$`, "backup ls -q")
	for _, h := range []*lab.Host{h1, h2, h3} {
		h.Halt()
	}

	manager, worker := l.Host("new1"), l.Host("new2")
	manager.Daemon()
	worker.Daemon()
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	installRestic(t, manager)
	removeRestic(worker)
	o.typeOn(manager, 0, `another cluster`, o.initArgs(overSSH, "--keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0")...)
	o.typeOn(worker, 1, `manager`, "backup status")

	arm(t, manager, "backup-volumes-restored kill")
	o.typeOn(manager, 1, `notes_rows on new2.*repeat the restore`, "backup restore --force --replace host1=new2,host2=new2,host3=new2")
	disarm(t, manager)
	manager.RestartDaemon()
	awaitPrinted(l, manager, "node ls", `new2 .*Ready`)
	awaitPrinted(l, manager, "cluster status", `restore .*has not finished`)
	o.typeOn(manager, 0, `^$`, "service ls -q")
	o.typeOn(manager, 1, `until the restore has finished`, "backup now")

	out := o.typeOn(manager, 0, `notes_rows on new2.*notes_cache.1 waits.*notes_files is restored as stopped`, "backup restore --force")
	wantNotes(t, manager, "first")
	o.typeOn(worker, 0, `^notes_store\S+\n$`, "ps --format {{.Names}}")
	for _, advice := range regexp.MustCompile(`(?m)^ +minictl (service .*)`).FindAllStringSubmatch(out, -1) {
		o.typeOn(manager, 0, ``, advice[1])
	}
	awaitPrinted(l, manager, "service ls", `(?s)1/1.*1/1.*1/1`)
	o.typeOn(manager, 0, `^$`, "service ps -q notes_migrate")
	if status, _, _ := manager.Minictl("cluster", "status"); strings.Contains(status, "notes_migrate") {
		t.Errorf("the status complains of the migration:\n%s", status)
	}

	t.Log("the new cluster's backups succeed those of the lost one, and leave them alone")
	o.typeOn(manager, 0, `images: Saved 1`, "backup now")
	ids := lines(o.typeOn(manager, 0, `^(\w{12}\n){2}$`, "backup ls -q"))
	o.typeOn(manager, 1, "from backup "+ids[0], "backup restore notes_rows")
	o.typeOn(manager, 1, `last backup`, "backup rm --force", ids[0])
	o.typeOn(manager, 0, `Removed`, "backup rm --force", ids[1])
	o.typeOn(manager, 0, "^"+ids[0]+"\n$", "backup ls -q")

	wantMatch(t, "a deploy of the same files", project.run(manager, 0, "minictl deploy"), `keep +3 services\n +update +service notes_migrate`)
	project.write("compose.yaml", strings.Replace(offsiteNotes, `"true"`, "echo migrated", 1))
	wantMatch(t, "a new migration", project.run(manager, 0, "minictl deploy >/dev/null && minictl service logs notes_migrate"), `migrated`)
	wantNotes(t, manager, "first")
}

// TestBackupSendsChanges measures by how much a repository grows after 1 % of a PostgreSQL's rows have changed.
func TestBackupSendsChanges(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	o, h := newOffsite(t), start(t, l, "host1")
	installRestic(t, h)
	h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "postgres.tar"))
	h.MustMinictl("run", "-d", "--name", "pg", "-e", "POSTGRES_PASSWORD=tulip", "-v", "pgdata:/var/lib/postgresql", "postgres")
	awaitPrinted(l, h, "exec pg pg_isready -h 127.0.0.1", `accepting`)

	// The result would vary with the server's timers, and with the parameters for chunks that a new repository draws.
	h.MustMinictl("exec", "pg", "psql", "-U", "postgres", "-v", "ON_ERROR_STOP=1",
		"-c", "alter system set autovacuum = off", "-c", "alter system set checkpoint_timeout = '1d'", "-c", "select pg_reload_conf()")
	if err := os.CopyFS(o.location, os.DirFS("testdata/empty-restic")); err != nil {
		t.Fatal(err)
	}
	o.typeOn(h, 0, ``, o.initArgs("--every 0 --keep-all")...)

	psql := func(statement string) {
		o.run(h, 0, `minictl exec pg psql -U postgres -v ON_ERROR_STOP=1 -c "`+statement+`" -c 'vacuum analyze orders' -c checkpoint`)
	}
	var stored float64
	growthAfter := func(statement string) float64 {
		psql(statement)
		o.typeOn(h, 0, `sent`, "volume copy pgdata --max-pause 5m")
		o.typeOn(h, 0, `Saved backup`, "backup now")
		before := stored
		if _, err := fmt.Sscan(o.script(h, "du -sb $RESTIC_REPOSITORY"), &stored); err != nil {
			t.Fatal(err)
		}
		return stored - before
	}
	const insert = "insert into orders select n, false, sha512(int4send(n)) || sha512(int4send(-n)) from generate_series"
	psql("create table orders (id int primary key, paid bool, details bytea); " + insert + "(1, 2000000) n")
	first := growthAfter("vacuum freeze") // as old rows are; the next vacuum would otherwise rewrite every page
	recent := growthAfter("update orders set paid = true where id > 1990000; " + insert + "(2000001, 2010000) n")
	scattered := growthAfter("update orders set paid = true where id % 100 = 0")

	t.Logf("first backup: %.0f MB; 1 %% of new and recent rows: %.1f %%; every hundredth row: %.1f %%",
		first/1e6, 100*recent/first, 100*scattered/first)
	if recent > first*0.05 {
		t.Errorf("1 %% of change has sent %.0f bytes, and the first backup %.0f", recent, first)
	}
}
