package e2e

import (
	"regexp"
	"testing"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/lab"
)

// TestLogsFillTheDisk compares what df, the status and prune say of logs with the file system.
func TestLogsFillTheDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := l.Host("host1")
	h.MustRun("mount", "-t", "tmpfs", "-o", "size=128m", "small", lab.DataRoot)
	h.Daemon("--disk-threshold=85")
	loadImages(t, h)
	free := func() int64 {
		var st unix.Statfs_t
		if err := unix.Statfs(h.Path(lab.DataRoot), &st); err != nil {
			t.Fatal(err)
		}
		return int64(st.Bavail) * st.Bsize
	}

	const megabytes = "yes $(printf %09999d 0) | head -n ${0}00"
	h.MustMinictl("run", "-d", "--name", "loud", "busybox", "sh", "-c", megabytes+"; sleep 6000", "8")
	h.MustMinictl("run", "-d", "--name", "ended", "--log-opt", "max-size=1m", "--log-opt", "max-file=9", "busybox", "sh", "-c", megabytes, "4")
	awaitPrinted(l, h, "system df", `\nBuild Cache .*\nLogs {12}2 +1 +12\.0\dMB +4\.0\d+MB \(33%\)\n`)
	wantMatch(t, "df -v", h.MustMinictl("system", "df", "-v"), `\nloud +8\.0\d+MB\nended +4\.0\d+MB\n$`)

	h.MustRun("fallocate", "-l", itoa(int(free())-4e6), lab.DataRoot+"/filler")
	awaitPrinted(l, h, "cluster status", `nearly full.* of loud`)
	runCure(t, h, regexp.MustCompile(`truncate .*`).FindString(h.MustMinictl("cluster", "status")))
	if got := free(); got < 11e6 {
		t.Errorf("after the cure %d bytes are free, want about 12 MB", got)
	}

	t.Log("the largest user is a volume")
	h.MustRun("rm", lab.DataRoot+"/filler")
	h.MustMinictl("volume", "create", "hog")
	h.MustRun("fallocate", "-l", itoa(int(free())-4e6), lab.DataRoot+"/volumes/hog/_data/uploads")
	awaitPrinted(l, h, "cluster status", `nearly full.* in volume hog`)

	before := free()
	total := regexp.MustCompile(`Total reclaimed space: (.*)`).FindStringSubmatch(h.MustMinictl("system", "prune", "-af"))
	reported, err := units.FromHumanSize(total[1])
	if err != nil {
		t.Fatal(err)
	}
	l.Eventually(soon, func() error {
		if freed := free() - before; freed < reported*95/100 || freed > reported*105/100 {
			return errf("prune reported %d bytes, and freed %d", reported, freed)
		}
		return nil
	})
}
