package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// newCluster starts a cluster of one host that has restic.
func (o *offsite) newCluster(l *lab.Lab, name string) *lab.Host {
	o.t.Helper()
	h := start(o.t, l, name)
	installRestic(o.t, h)
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	return h
}

func mountNewDisk(h *lab.Host, dir string) {
	h.MustRun("sh", "-ec", "truncate -s 64m $0.img; PATH=$PATH:/usr/sbin mkfs.ext4 -q $0.img; mkdir $0; mount -o loop $0.img $0", dir)
}

const sleeper = `x-app: &app
  image: busybox
  command: sleep 3600
  restart: always
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}}
`

const everyMount = sleeper + `services:
  web: {<<: *app, scale: 2, volumes: ["named:/named", "./ro.conf:/ro.conf:ro"], tmpfs: [/scratch]}
  worker: {<<: *app, volumes: ["named:/named"]}
  conf: {<<: *app, volumes: ["./app.conf:/app.conf", "./site:/site"]}
  db: {<<: *app, volumes: ["device:/device", /anonymous, {type: bind, source: /run/disk2, target: /bind, x-copies: {every: 1h}}]}
  cache: {<<: *app, volumes: ["uncopied:/data"]}
  media: {<<: *app, volumes: ["/run/media:/m:ro"]}
  share: {<<: *app, scale: 0, volumes: ["nfs:/data"]}
volumes:
  named: {x-copies: {every: 1h}}
  device: {driver_opts: {type: none, o: bind, device: /run/disk1}, x-copies: {every: 1h}}
  uncopied: {x-copies: false}
  nfs: {driver_opts: {type: nfs, o: addr=127.0.0.1, device: ":/export"}}
`

// TestEveryMountComesBack loses a stack's host, and then all hosts.
func TestEveryMountComesBack(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	manager, worker, fresh := o.newCluster(l, "host1"), start(t, l, "host2"), o.newCluster(l, "fresh")
	joinWorker(t, manager, worker)
	for _, h := range []*lab.Host{manager, worker, fresh} {
		mountNewDisk(h, "/run/disk1")
		mountNewDisk(h, "/run/disk2")
	}

	p := newAppFolder(t, "app")
	p.write("compose.yaml", everyMount)
	for file, text := range map[string]string{"ro.conf": "1", "app.conf": "2", "site/page": "3"} {
		p.write(file, text)
	}
	p.run(manager, 0, `minictl node update --availability pause host1 && minictl deploy --home host2 &&
		minictl node update --availability active host1 && minictl service exec app_worker sh -c 'printf 4 >/named/f' &&
		minictl service exec app_db sh -c 'printf 5 >/device/f; printf 6 >/bind/f; printf 7 >/anonymous/f; chown 70 /bind'`)
	wantFiles := func(h *lab.Host) {
		t.Helper()
		wantMatch(t, "the files on "+h.Name(), p.run(h, 0, `x="minictl service exec"; $x app_web.2 cat /ro.conf /named/f; $x app_worker cat /named/f
			$x app_conf cat /app.conf /site/page; $x app_db cat /device/f /bind/f /anonymous/f`), `^14423567$`)
		wantMatch(t, "its disks", sh(h, "cat /run/disk1/f /run/disk2/f; stat -c ' %u' /run/disk2"), `^56 70`)
	}

	o.typeOn(manager, 0, `Created`, o.initArgs("--every 0 --keep-daily 30")...)
	o.typeOn(manager, 0, `Left out: volume app_uncopied.*bind mount /run/media.*app_nfs: it is on a file server.*Saved`, "backup now")

	worker.Halt()
	awaitPrinted(l, manager, "node ls", `host2 +Down`)
	o.typeOn(manager, 1, `EMPTY +app_uncopied.*follow +app_db, app_web, app_worker.*nothing was changed`, "node evacuate host2")
	awaitPrinted(l, manager, "cluster status", `minictl node evacuate host2`)
	o.typeOn(manager, 1, `elsewhere:\n  app_uncopied: [^\n]*--empty[^\n]*\n  app_media stays[^\n]*\n$`, "node evacuate --force host2")
	wantFiles(manager)
	o.typeOn(manager, 0, `No service needs host2`, "service rm app_media && minictl node evacuate --force --empty host2")
	manager.MustMinictl("service", "exec", "app_cache", "true")
	manager.Halt()

	o.typeOn(fresh, 0, `another cluster`, o.initArgs()...)
	sh(fresh, "touch /run/disk2/other")
	o.typeOn(fresh, 1, `^minictl: [^\n]*cannot restore .*/run/disk2 has files`, "backup restore --force")
	sh(fresh, "rm /run/disk2/other")
	o.typeOn(fresh, 0, `app_cache.1 waits.*app_media is restored as stopped.*/run/media.*Restored backup`, "backup restore --force")
	wantFiles(fresh)
	o.typeOn(fresh, 0, `30 d`, "backup status")
}

// TestEvacuationWithoutCopies moves a stack off a live host, and later sends a lost project file again.
func TestEvacuationWithoutCopies(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	p := newAppFolder(t, "app")
	p.write("app.conf", "conf ")
	p.write("compose.yaml", sleeper+`services:
  web: {<<: *app, scale: 2, volumes: ["data:/data", "./app.conf:/app.conf"], pre_start: [{command: "sh -c 'echo ran >>/data/log'"}]}
  agent: {<<: *app, network_mode: host}
volumes: {data: {}}`)
	p.run(manager, 0, "minictl deploy --home host2")

	const read = "minictl service exec app_web.2 cat /app.conf /data/log"
	wantMatch(t, "the plan", p.run(manager, 0, "minictl node evacuate --force host2"),
		`(?s)move +app_app.*to host1.*drain +host2.*were not moved.*minictl --node host2 volume ls`)
	awaitPrinted(l, worker, "ps -q", `^$`)
	wantMatch(t, "the next deploy", p.run(manager, 0, "minictl deploy"), `up to date`)
	wantMatch(t, "the files", p.run(manager, 0, read), `^conf ran\n$`)

	p.run(manager, 0, `minictl node update --availability active host2 && minictl node evacuate --force host1 --to host2 &&
		minictl node update --availability active host1 && minictl container prune -f && minictl volume rm $(minictl volume ls -q)`)
	worker.Halt()
	awaitPrinted(l, manager, "node ls", `host2 +Down`)
	wantMatch(t, "the loss", p.run(manager, 1, "minictl node evacuate --force --empty host2"), `run minictl deploy\n$`)
	wantMatch(t, "the files", p.run(manager, 0, "minictl deploy && "+read), `\nconf ran\n$`)
}

// TestRehearsal restores beside a cluster that goes on, and later for real.
func TestRehearsal(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	production, spare := o.newCluster(l, "host1"), o.newCluster(l, "spare")
	production.MustMinictl("run", "-d", "--name", "receiver", "--network", "host", "busybox", "sh", "-c", "touch /ping; httpd -f -v -p 8000")
	receiverLog := func() string { return o.run(production, 0, "minictl logs receiver") }

	p := newAppFolder(t, "app")
	p.write("compose.yaml", sleeper+`services:
  db: {<<: *app, volumes: ["rows:/data"]}
  share: {<<: *app, scale: 0, volumes: ["nfs:/data"]}
  worker: {<<: *app, volumes: ["rows:/data:ro"], command: "sh -c 'sleep 1; test ! -e /data/poison && sleep 3600'"}
  job: {image: busybox, command: "true", x-schedule: "* * * * *"}
volumes:
  rows: {x-copies: {every: 1h}}
  nfs: {driver_opts: {type: nfs, o: addr=127.0.0.1, device: ":/export"}}`)
	p.run(production, 0, `minictl deploy && minictl service exec app_db sh -c 'echo 100 >/data/rows' &&
		minictl alert add --no-test --type heartbeat alive http://`+production.Addr().String()+":8000/ping")
	o.typeOn(production, 0, `Saved`, o.initArgs("--every 0 && minictl backup now")...)
	before := o.run(spare, 0, "find "+o.location)

	o.typeOn(spare, 0, `becomes a rehearsal.*Restored backup`, o.initArgs("--every 1m && minictl backup restore --rehearsal --force")...)
	o.typeOn(spare, 0, `^100`, "service exec app_db cat /data/rows")
	o.typeOn(spare, 0, `is a rehearsal`, "cluster update --failover-delay 20s && minictl cluster status")
	for _, command := range []string{"backup now", "backup check"} {
		o.typeOn(spare, 1, `only reads the repository`, command)
	}
	spare.MustMinictl("service", "scale", "-d", "app_share=1")
	awaitPrinted(l, spare, "service ps --no-trunc app_share", `is a rehearsal`)

	beats := strings.Count(receiverLog(), "response")
	l.Eventually(deployTime, func() error {
		if log := receiverLog(); strings.Count(log, "response") < beats+2 {
			return errf("a whole minute has not passed:\n%s", log)
		}
		return nil
	})
	o.typeOn(spare, 0, `^$`, "service ps -q app_job")
	if log := receiverLog(); strings.Contains(log, spare.Addr().String()) || o.run(spare, 0, "find "+o.location) != before {
		t.Errorf("the rehearsal has called the heartbeat, or changed the repository:\n%s", log)
	}

	o.typeOn(production, 0, `Saved`, "service exec app_db sh -c 'echo 500 >/data/rows; touch /data/poison' && minictl backup now")
	production.Halt()
	o.typeOn(spare, 1, `app_worker keeps failing`, "stack rm --detach=false app && minictl backup restore --force")
	o.typeOn(spare, 0, `^500.*Saved`, "service exec app_db cat /data/rows && minictl backup now")
}

// TestFailedReleasesNameTheData has an application that damages its database as it starts, and a switch of storage that is rolled back.
func TestFailedReleasesNameTheData(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "app")
	p.write("compose.yaml", sleeper+`services:
  db: {<<: *app, volumes: ["${VOLUME:-rows}:/data"], command: "nc -ll -p 5432 -e rm -f /data/rows"}
  web: {<<: *app, depends_on: [db], command: "sh -c '${WEB:-sleep 3600}'", deploy: {update_config: {monitor: 5s}}}
volumes: {rows: {x-copies: {every: 1h}}, other: {}}`)
	p.run(h, 0, "minictl deploy && minictl service exec app_db sh -c 'echo 100 >/data/rows'")

	const deployBad = "WEB='nc db 5432; exit 1' minictl deploy"
	p.run(h, 1, deployBad)
	p.run(h, 1, "minictl service exec app_db cat /data/rows")
	out := p.run(h, 1, deployBad)
	advice := regexp.MustCompile(`(?s)was rolled back.*first attempt.*(minictl volume restore app_rows --at \w+)`).FindStringSubmatch(out)
	if advice == nil {
		t.Fatalf("the last lines name no copy from before the first attempt:\n%s", out)
	}
	wantMatch(t, "the rows", p.run(h, 0, advice[1]+" --force && minictl service exec app_db cat /data/rows"), `\n100\n$`)
	wantMatch(t, "the switch", p.run(h, 1, "VOLUME=other "+deployBad+" --switch-storage"), `(?s)was rolled back.*app_other stays there`)
}

// TestRepositoryInTrouble fills a repository, and then damages a backup.
func TestRepositoryInTrouble(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	o := newOffsite(t)
	h := o.newCluster(lab.New(t), "host1")
	o.location = "/run/nas/repository"
	o.run(h, 0, "mkdir /run/nas && mount -t tmpfs -o size=55m none /run/nas && minictl volume create data && minictl volume copy data")
	o.typeOn(h, 0, `Created`, o.initArgs("--every 0")...)

	const rewrite = `run --rm -v data:/d busybox sh -c 'for i in $(seq 200); do head -c 100000 /dev/urandom >/d/$i; done' && minictl backup now`
	o.typeOn(h, 0, `Saved`, rewrite)
	o.typeOn(h, 0, `Saved`, rewrite)
	o.run(h, 0, "head -c 8M /dev/zero >/run/nas/other")
	// The large file makes an upload fail before restic has read all. If one of its last uploads fails, restic 0.14 may hang, and the
	// backup then ends only after half an hour without progress.
	o.run(h, 0, "minictl run --rm -v data:/d busybox sh -c 'head -c 70000000 /dev/urandom >/d/large'")
	o.typeOn(h, 1, `If the repository is full.*backup rm`, rewrite)
	o.run(h, 0, "minictl run --rm -v data:/d busybox rm /d/large")
	o.typeOn(h, 0, `Removing old.*Saved`, "backup update --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0 && minictl backup now")

	o.script(h, `printf rotten | dd of=$(ls -S $RESTIC_REPOSITORY/data/*/* | head -1) bs=1 seek=100 conv=notrunc`)
	refusal := o.typeOn(h, 1, `files that are intact`, "backup restore --force data")
	salvage := regexp.MustCompile(`restic restore .*\.tar`).FindString(refusal)
	intact := o.script(h, "set +e; ("+salvage+`) >/dev/null 2>&1
		for i in $(seq 200); do cmp -s $i /var/lib/minictl/volumes/data/_data/$i && echo; done | wc -l`)
	wantMatch(t, "the intact files; a blob has at most 8 MiB", intact, `^1\d\d\n$`)
}
