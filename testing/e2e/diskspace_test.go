package e2e

import (
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var deploys = flag.Int("deploys", 12, "how many deploys TestDeploysOnASmallDisk makes in each way")

// imageMegabytes is what each deploy adds. An image takes twice that on the disk.
const imageMegabytes = 10

// startOnSmallDisk boots a host whose data root is a small file system.
func startOnSmallDisk(t *testing.T, l *lab.Lab, name, size string, flags ...string) *lab.Host {
	t.Helper()
	h := l.Host(name)
	h.UseSmallDisk(size)
	h.Daemon(flags...)
	loadImages(t, h)
	return h
}

// fillDisk leaves no block free.
func fillDisk(h *lab.Host) {
	h.MustRun("sh", "-c", `for size in 1M 4k 4k; do dd if=/dev/zero bs=$size >>$0/filler; sync -f $0; done`, lab.DataRoot)
}

const sleepingService = `
    init: true
    command: [sleep, inf]
    deploy: {update_config: {monitor: 100ms}}
`

func TestDeploysOnASmallDisk(t *testing.T) {
	tier.Release(t)
	t.Parallel()

	const built, pulled = "build: {context: ., args: [N, BASE]}", "image: $REGISTRY/app:$N"
	for name, way := range map[string]struct{ source, line string }{
		"deploy":         {built, "minictl deploy"},
		"compose build":  {built, "minictl compose build --build-arg VERSION=$N && minictl deploy"},
		"compose pull":   {pulled, "minictl compose pull && minictl deploy"},
		"new base":       {built, "BASE=$REGISTRY/app:$N N= minictl deploy"},
		"service update": {pulled, "minictl service update -q --image $REGISTRY/app:$N byhand"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := lab.New(t)
			maker := l.Host("maker")
			_, _, registry := plainRegistry(t, l, maker)
			maker.Daemon("--insecure-registry", registry)
			loadImages(t, maker)

			h := startOnSmallDisk(t, l, "host1", "230M", "--insecure-registry", registry) // room for eight images
			h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
			h.MustMinictl("volume", "create", "unused")
			h.MustMinictl("service", "create", "-q", "--name", "byhand", "--init", "--update-monitor", "100ms", "busybox", "sleep", "inf")

			p := newAppFolder(t, "shop")
			p.write("compose.yaml", "services:\n  web:\n    "+way.source+sleepingService)
			p.write("Dockerfile", fmt.Sprintf("ARG BASE\nFROM $BASE\nARG N\nRUN [ -z $N ] || dd if=/dev/urandom of=/data bs=1M count=%d\n", imageMegabytes))
			for n := range *deploys {
				variables := fmt.Sprintf("export N=%d BASE=busybox REGISTRY=%s && ", n, registry)
				if strings.Contains(way.source+way.line, "$REGISTRY") {
					p.run(maker, 0, variables+"I=$REGISTRY/app:$N && minictl build -q --build-arg N --build-arg BASE -t $I . && minictl push -q $I && minictl rmi $I")
				}
				p.run(h, 0, variables+way.line)
			}

			h.MustMinictl("volume", "inspect", "unused")
			h.MustMinictl("image", "inspect", "httpd") // a user has loaded it
			if name != "service update" {
				awaitStatus(l, h, `host1 was short of disk space`)
				p.run(h, 0, "minictl stack rollback shop")
			}
			if name == "deploy" {
				wantMatch(t, "a rollback", p.run(h, 1, "minictl stack rollback shop --to "+itoa(*deploys-8)), `no host has the image`)
			}
			wantDfAddsUp(l, h)
		})
	}
}

// TestDfCountsSharedLayersOnce builds images whose compressed layers the build cache has too.
func TestDfCountsSharedLayersOnce(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := startOnSmallDisk(t, l, "host1", "400M")
	b := minictlBuilder(t, h)

	b.must("FROM busybox\nRUN dd if=/dev/urandom of=/data bs=1M count=40\n", "-t", "base", "-")
	wantDfAddsUp(l, h)

	t.Log("the cache takes the layer from an image")
	h.MustMinictl("builder", "prune", "-af")
	b.must("FROM base\nRUN touch /more\n", "-t", "app", "-")
	wantDfAddsUp(l, h)

	t.Log("only the cache has the layer")
	h.MustMinictl("rmi", "app", "base")
	wantDfAddsUp(l, h)
}

// wantDfAddsUp compares the rows of system df with what the file system has in use.
func wantDfAddsUp(l *lab.Lab, h *lab.Host) {
	l.Eventually(soon, func() error {
		table, sum := h.MustMinictl("system", "df"), int64(0)
		for _, row := range regexp.MustCompile(`(?m)^.*? ([\d.]+[kMG]?B) `).FindAllStringSubmatch(table, -1) {
			size, _ := units.FromHumanSize(row[1])
			sum += size
		}

		used := diskspace.At(h.Path(lab.DataRoot)).Usage().UsedBytes
		if ratio := float64(sum) / float64(used); ratio < 0.9 || ratio > 1.1 {
			return errf("%d bytes are used, and the rows have %d:\n%s", used, sum, table)
		}
		return nil
	})
}

func TestFullManager(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, full := start(t, l, "host1"), startOnSmallDisk(t, l, "host3", "400M")
	s := &site{t: t, l: l, visitor: l.Client("visitor"), hosts: []*lab.Host{h1, start(t, l, "host2"), full}}
	line := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	s.hosts[1].MustMinictl(line...)
	full.MustMinictl(line...)
	h1.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "shop.tar"))

	projects := map[string]*appFolder{}
	deploy := func(name, version string) {
		projects[name].run(h1, 0, "VERSION="+version+" minictl deploy")
		for _, h := range s.hosts {
			s.await(h.Addr(), "http://"+name+".test", http.StatusOK)
			for range 12 {
				if a, err := s.get(h.Addr(), "http://"+name+".test/version"); err != nil || a.seen.Version != version {
					t.Fatalf("%s serves version %q of %s after the deploy of %s: %v", h.Name(), a.seen.Version, name, version, err)
				}
			}
		}
	}
	for _, name := range []string{"first", "second"} {
		projects[name] = newAppFolder(t, name)
		projects[name].write("compose.yaml", `
services:
  web:
    image: shop
    environment: [VERSION]
    x-routes: ["http://`+name+`.test:8000"]
    deploy: {replicas: 3, update_config: {monitor: 100ms}}
`)
		deploy(name, "old")
	}

	configs := 0
	growStore := func() {
		configs++
		projects["first"].run(h1, 0, "head -c 400000 /dev/urandom | minictl config create filler"+itoa(configs)+" -")
	}

	// With its reserve, the host follows the log.
	fillDisk(full)
	awaitStatus(l, h1, `The disk of host3 is nearly full`)
	for range 4 {
		growStore()
	}
	awaitPrinted(l, full, "config ls", `filler4`)
	deploy("first", "new")

	// Beyond the reserve, it refuses commands and still stops what is replaced.
	fillDisk(full)
	l.Eventually(patient, func() error {
		growStore()
		if _, errOut, _ := full.Minictl("stack", "history", "second"); !strings.Contains(errOut, "disk of host3 is full") {
			return errf("host3 still follows")
		}
		return nil
	})
	wantMatch(t, "a deploy", projects["second"].run(full, 1, "VERSION=new minictl deploy"), `disk of host3 is full`)
	deploy("second", "new")
}

func TestBootOnAFullDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := startOnSmallDisk(t, l, "host1", "200M")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	h.MustMinictl("service", "create", "-q", "--name", "db", "--init", "--update-monitor", "100ms", "--mount", "src=data,dst=/data", "busybox", "sleep", "inf")

	reboot := func() {
		h.MustRun("sync", "-f", lab.DataRoot)
		h.Halt()
		h.Boot()
		h.Daemon()
		wantMatch(t, "the storage driver", h.MustMinictl("info", "-f", "{{.Driver}}"), `overlay`)
		awaitPrinted(l, h, "ps", `db\.1\.`)
	}
	fillDisk(h)
	reboot()

	h.MustRun("sh", "-c", `cd $0 && rm filler && mkdir sessions && cd sessions && ! seq 20000 | xargs touch 2>/dev/null`, lab.DataRoot)
	awaitStatus(l, h, `host1 is running out of inodes`)
	reboot()
}

func TestNoexecDataRoot(t *testing.T) {
	t.Parallel()
	h := lab.New(t).Host("host1")
	h.MustRun("mount", "-o", "remount,bind,noexec", lab.DataRoot)
	h.Daemon()
	wantDoctorError(t, h, `mounted noexec`)
}

func TestHostOutOfMemory(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	h.Limit(500<<20, 1<<30)

	// dd keeps its buffer for as long as nobody reads the pipe.
	create := []string{"service", "create", "-q", "--init", "--update-monitor", "100ms", "--name"}
	h.MustMinictl(append(create, "db", "--mount", "src=data,dst=/data", "busybox", "sh", "-c", "dd if=/dev/zero bs=200M | sleep inf")...)
	h.MustMinictl(append(create, "web", "busybox", "sh", "-c", "for i in 1 2 3; do dd if=/dev/zero bs=110M | sleep inf & done; wait")...)

	awaitStatus(l, h, `host1 has run out of memory, and the kernel has killed a process of web\.`)
	database := strings.TrimSpace(h.MustMinictl("ps", "-q", "--filter", "name=^db."))
	h.MustMinictl("exec", database, "pidof", "dd")
}
