package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// slowWriter notes its start and its end in /d/log. Told to stop, it goes on until /d/go exists.
// A restarted daemon repeats the signal, for which the shell would enter the trap again and wait for a second /d/go.
const slowWriter = `trap "trap '' TERM; until rm /d/go; do sleep 0.1; done; printf '] ' >> /d/log; exit" TERM; ` +
	`printf '[' >> /d/log; sleep 3600 & wait`

func TestOneWriterWhateverItsName(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	const dir = "/var/lib/minictl/volumes/shop_data/_data"
	release := func() { h.MustRun("touch", dir+"/go") }
	awaitLog := func(want string) {
		l.Eventually(patient, func() error {
			if got, _, _ := h.Run(t.Context(), "cat", dir+"/log"); got != want {
				return errf("the log is %q, want %q", got, want)
			}
			return nil
		})
	}
	deploy := func(service string, flags ...string) []string {
		file := fmt.Sprintf("services: {%s: {image: busybox, command: [sh, -c, %q], volumes: ['data:/d'], stop_grace_period: 1h,\n"+
			"  deploy: {update_config: {monitor: 100ms}}}}\nvolumes: {data: {}}\n", service, slowWriter)
		h.MustRun("sh", "-c", `printf %s "$0" > /run/shop.yml`, file)
		return append([]string{"stack", "deploy", "-d", "-c", "/run/shop.yml", "shop"}, flags...)
	}

	t.Log("the container that compose started")
	h.MustMinictl("run", "-d", "--name", "shop-db-1", "-v", "shop_data:/d", "-l", "com.docker.compose.project=shop",
		"-l", "com.docker.compose.service=db", "-l", "com.docker.compose.config-hash=1", "busybox", "sh", "-c", slowWriter)
	awaitLog("[")
	h.MustMinictl(deploy("db")...)
	awaitPrinted(l, h, "service ps --no-trunc shop_db", "shop-db-1 still writes to volume shop_data, and docker compose")
	release()
	h.MustMinictl("stop", "-t", "-1", "shop-db-1")
	awaitLog("[] [")
	fails(t, h, 1, "is a replica of the same service", "start", "shop-db-1")

	t.Log("a renamed service, across a restart of the daemon")
	fails(t, h, 1, "beside shop_db.*add --prune", deploy("postgres")...)
	h.MustMinictl(deploy("postgres", "--prune")...)
	awaitPrinted(l, h, "service ps --no-trunc shop_postgres", `shop_db\.1\.\w+ still writes to volume shop_data`)
	h.KillDaemon()
	h.Daemon()
	release()
	awaitLog("[] [] [")

	t.Log("scaling down returns when the replica has ended")
	scale := h.Start(built(t, "minictl"), "service", "scale", "shop_postgres=0")
	l.Eventually(patient, func() error {
		if out := scale.Output(); !strings.Contains(out, "Waiting for shop_postgres.1 on host1 to stop") {
			return errf("scale says %q", out)
		}
		return nil
	})
	release()
	if code, err := scale.Wait(patient); code != 0 || err != nil {
		t.Fatal(code, err, scale.Output())
	}
	wantMatch(t, "log", h.MustRun("cat", dir+"/log"), `^(\[\] ){3}$`)
}

func TestReplicaWaitsForItsDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	const mountDisk = "mount -o loop /run/disk /run/mnt"
	sh(h, "truncate -s 16m /run/disk && PATH=$PATH:/usr/sbin mkfs.ext4 -q /run/disk && mkdir /run/mnt && "+mountDisk)
	h.MustMinictl(strings.Fields("volume create -o type=none -o o=bind -o device=/run/mnt data")...)
	createReplicas(t, h, "--name db -p 8080:80 --mount src=data,dst=/d", "printf + >> /d/log; "+fileServer)
	awaitServed(l, h, "8080/log", "+")

	t.Log("the same file system as a device of its own")
	device := strings.TrimSpace(h.MustRun("findmnt", "-no", "SOURCE", "/run/mnt"))
	h.MustMinictl("volume", "create", "-o", "type=ext4", "-o", "device="+device, "disk")
	wantMatch(t, "the disk", h.MustMinictl("run", "--rm", "-v", "disk:/d", "busybox", "cat", "/d/log"), `^\+$`)
	if strings.Contains(h.MustMinictl("volume", "export", "disk"), "trusted.") {
		t.Error("the export has the host's mark")
	}

	h.MustMinictl("service", "scale", "-d", "db=0")
	awaitPrinted(l, h, "ps -aq", `^$`)
	h.MustRun("umount", "/run/mnt")
	h.MustMinictl("service", "scale", "-d", "db=1")
	awaitPrinted(l, h, "service ps --no-trunc db", "the disk of volume data is not mounted on .*; mount it")
	fails(t, h, 125, "/run/mnt is empty.*mount its disk", "run", "--rm", "-v", "data:/d", "busybox", "true")

	sh(h, mountDisk)
	awaitServed(l, h, "8080/log", "++")
}

// A worker gets no image before it has a task, unless that task is moving to it.
func TestMoveStopsNothingInVain(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), l.Host("host2")
	h2.Daemon()
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	createReplicas(t, h1, "--name db -p mode=host,published=8080,target=80 --mount src=data,dst=/d", "printf + >> /d/log; "+fileServer)
	awaitServed(l, h1, "8080/log", "+")
	joinWorker(t, h1, h2)

	var taken net.Listener
	if err := h2.Do(func() (err error) { taken, err = net.Listen("tcp", ":8080"); return err }); err != nil {
		t.Fatal(err)
	}
	awaitPrinted(l, h1, "node ls", `host2 +Ready`)
	fails(t, h1, 1, "db.1 could not start there: its port 8080 is in use", "volume", "move", "data", "host2")
	taken.Close()

	wantMatch(t, "move", h1.MustMinictl("volume", "move", "data", "host2"), `(?s)^Copying.*db\.1 runs on host2`) // no warning of the image
	awaitServed(l, h2, "8080/log", "++")
}
