package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// endless prints numbered lines until /stop exists.
const endless = "i=0; while [ ! -e /stop ]; do echo line $i; i=$((i+1)); usleep 500; done; echo last $i"

// counted checks that each line appears once, from 0 (or anywhere, with tail) to the last.
func counted(t *testing.T, what, log string, tail bool) {
	t.Helper()
	all := lines(log)
	if len(all) < 2 || !strings.HasPrefix(all[len(all)-1], "last ") {
		t.Errorf("%s: %d lines without the last", what, len(all))
		return
	}

	want := 0
	if tail {
		_, _ = fmt.Sscanf(all[0], "line %d", &want)
	}

	for _, line := range all[:len(all)-1] {
		if line != "line "+strconv.Itoa(want) {
			t.Errorf("%s: want line %d, got %q", what, want, line)
			return
		}
		want++
	}

	if got := all[len(all)-1]; got != "last "+strconv.Itoa(want) {
		t.Errorf("%s: %q after line %d", what, got, want-1)
	}
}

// TestLogDrivers is what --log-driver and --log-opt mean for docker logs.
func TestLogDrivers(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	for _, c := range clients() {
		c.must(h, "run", "--name", "told", "--label", "a/b=1&2", "--label", "other=x", "-e", "E=v w", "--log-opt", "labels=a/b", "--log-opt", "env=E,F",
			"--log-opt", "tag={{.Name}}/{{.ImageName}}", "busybox", "sh", "-c", "echo out; echo err >&2")
		const attrs = `E=v\+w,a%2Fb=1%262,tag=told%2Fbusybox`
		wantMatch(t, c.name+" --details", c.must(h, "logs", "--details", "told"), `(?m)^`+attrs+` out$`)
		wantMatch(t, c.name+" --details -t", c.must(h, "logs", "--details", "-t", "told"), `(?m)^\d{4}-\S+Z `+attrs+` out$`)
		if got := c.must(h, "logs", "told"); got != "out\n" {
			t.Errorf("%s: without --details: %q", c.name, got)
		}

		c.must(h, "run", "--name", "none", "--log-driver", "none", "busybox", "echo", "unheard")
		_, errOut, code := c.try(h, "logs", "none")
		if code != 1 {
			t.Errorf("%s: logs of none: code %d", c.name, code)
		}
		wantMatch(t, c.name+" logs of none", errOut, `configured logging driver does not support reading`)

		c.must(h, "run", "--name", "hasty", "--log-opt", "mode=non-blocking", "--log-opt", "max-buffer-size=4m", "busybox", "sh", "-c", "i=0; while [ $i -lt 2000 ]; do echo line $i; i=$((i+1)); done; echo last $i")
		counted(t, c.name+" non-blocking", c.must(h, "logs", "hasty"), false)

		c.must(h, "run", "--name", "short", "--log-driver", "local", "--log-opt", "max-size=10k", "--log-opt", "max-file=3", "--log-opt", "compress=false",
			"busybox", "sh", "-c", "i=0; while [ $i -lt 2000 ]; do echo line $i; i=$((i+1)); done; echo last $i")
		got := c.must(h, "logs", "short")
		counted(t, c.name+" local", got, true)
		if n := len(lines(got)); n < 100 || n > 1000 {
			t.Errorf("%s: %d lines in three files of 10 kB", c.name, n)
		}

		dir := filepath.Join(h.Path("/var/lib/minictl"), "containers", c.field(h, "short", "{{.Id}}"), "log")
		files, err := os.ReadDir(dir)
		if err != nil || len(files) != 3 {
			t.Errorf("%s: files %v, %v", c.name, files, err)
		}

		for _, f := range files {
			if fi, err := f.Info(); err != nil || fi.Size() > 10e3 {
				t.Errorf("%s: %s has %d bytes, %v", c.name, f.Name(), fi.Size(), err)
			}
		}

		c.must(h, "run", "--name", "packed", "--log-driver", "local", "--log-opt", "max-size=10k", "--log-opt", "max-file=300",
			"busybox", "sh", "-c", "i=0; while [ $i -lt 2000 ]; do echo line $i; i=$((i+1)); done; echo last $i")
		counted(t, c.name+" compressed", c.must(h, "logs", "packed"), false)
		counted(t, c.name+" compressed, the tail", c.must(h, "logs", "--tail", "1500", "packed"), true)
		dir = filepath.Join(h.Path("/var/lib/minictl"), "containers", c.field(h, "packed", "{{.Id}}"), "log")
		if files, err := filepath.Glob(filepath.Join(dir, "json.log.*")); err != nil || len(files) < 10 || !strings.HasSuffix(files[0], ".gz") {
			t.Errorf("%s: files %v, %v", c.name, files, err)
		}

		if got := c.field(h, "short", "{{.HostConfig.LogConfig.Type}} {{index .HostConfig.LogConfig.Config \"max-size\"}}"); got != "local 10k" {
			t.Errorf("%s: inspect: %s", c.name, got)
		}
		c.must(h, "rm", "told", "none", "short", "hasty", "packed")
	}
}

// TestLogsOutside checks that journald and syslog receive tagged output, and that logs still shows it.
func TestLogsOutside(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	c := clients()[1]
	fails(t, h, 125, `failed to initialize logging driver: journald is not enabled on this host`, "run", "--log-driver", "journald", "busybox", "true")

	for driver, want := range map[string]string{
		"journald": `(?s)PRIORITY=3\nMESSAGE=hello\n.*CONTAINER_NAME=journald\n`, "syslog": `^<27>\w{3} .* syslog/[0-9a-f]{12}\[\d+\]: hello\n$`,
	} {
		at := map[string]string{"journald": "/run/systemd/journal/socket", "syslog": "/run/syslog"}[driver]
		if err := os.MkdirAll(h.Path(filepath.Dir(at)), 0o755); err != nil {
			t.Fatal(err)
		}
		heard, err := net.ListenPacket("unixgram", h.Path(at))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { heard.Close() })
		if err := heard.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}

		options := []string{"--log-opt", "tag={{.Name}}/{{.ID}}"}
		if driver == "syslog" {
			options = append(options, "--log-opt", "syslog-address=unixgram://"+at)
		}
		c.must(h, slices.Concat([]string{"run", "--name", driver, "--log-driver", driver}, options, []string{"busybox", "sh", "-c", "echo hello >&2"})...)
		b := make([]byte, 10000)
		n, _, err := heard.ReadFrom(b)
		if err != nil {
			t.Fatal(err)
		}
		wantMatch(t, driver, string(b[:n]), want)
		if out, errOut, _ := c.try(h, "logs", driver); out+errOut != "hello\n" {
			t.Errorf("%s: logs: %q %q", driver, out, errOut)
		}
	}
}

// TestLongLines checks that a long line is reassembled, with one timestamp.
func TestLongLines(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("run", "--name", "long", "busybox", "sh", "-c", "head -c 40000 /dev/zero | tr '\\000' x; echo; echo short; printf rest")
	want := strings.Repeat("x", 40000) + "\nshort\nrest"
	for _, c := range clients() {
		if got := c.must(h, "logs", "long"); got != want {
			t.Errorf("%s: %d bytes, want %d", c.name, len(got), len(want))
		}
		if got := regexp.MustCompile(`\d{4}-\d\d-\d\dT\S+Z `).FindAllString(c.must(h, "logs", "-t", "long"), -1); len(got) != 3 {
			t.Errorf("%s: times %v", c.name, got)
		}
		if got := c.must(h, "logs", "--tail", "3", "long"); got != want {
			t.Errorf("%s: --tail 3 gives %d bytes, want %d", c.name, len(got), len(want))
		}
		if got := c.must(h, "logs", "--tail", "2", "long"); got != "short\nrest" {
			t.Errorf("%s: --tail 2: %q", c.name, got)
		}
	}
}

// TestLogsUnderFire rotates a busy log and kills the daemon twice. Followers and later readers get each line once.
func TestLogsUnderFire(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("run", "-d", "--name", "count", "--log-opt", "max-size=20k", "--log-opt", "max-file=5000", "--log-opt", "compress=true", "busybox", "sh", "-c", endless)

	written := func(n int) {
		t.Helper()
		l.Eventually(patient, func() error {
			if out := h.MustMinictl("logs", "--tail", "1", "count"); number(out) < n {
				return errf("not yet at line %d: %s", n, out)
			}
			return nil
		})
	}
	written(300)
	h.KillDaemon()
	h.Daemon()
	written(number(h.MustMinictl("logs", "--tail", "1", "count")) + 300)
	h.KillDaemon()
	h.Daemon()
	type result struct{ name, out string }
	followed := make(chan result)
	for _, c := range clients() {
		go func() {
			out, errOut, code := c.try(h, "logs", "-f", "count")
			if code != 0 {
				out = errOut
			}
			followed <- result{c.name, out}
		}()
	}

	written(number(h.MustMinictl("logs", "--tail", "1", "count")) + 300)
	h.Minictl("exec", "count", "touch", "/stop") // 137 if the container's end is faster than its own
	for range clients() {
		r := <-followed
		counted(t, r.name+" logs -f", r.out, false)
	}

	all := h.MustMinictl("logs", "count")
	counted(t, "logs", all, false)
	files, err := filepath.Glob(filepath.Join(h.Path("/var/lib/minictl"), "containers", "*", "log", "json.log.*"))
	if err != nil || len(files) < 2 {
		t.Errorf("it never rotated: %v, %v", files, err)
	}

	// Lines that the shim read together have one time.
	stamped := lines(h.MustDocker("logs", "-t", "count"))
	at, _, _ := strings.Cut(stamped[len(stamped)/2], " ")
	var before, after []string
	for _, line := range stamped {
		if stamp, _, _ := strings.Cut(line, " "); stamp <= at {
			before = append(before, line)
		}
		if stamp, _, _ := strings.Cut(line, " "); stamp >= at {
			after = append(after, line)
		}
	}

	for _, c := range clients() {
		if got := lines(c.must(h, "logs", "-t", "--since", at, "count")); !slices.Equal(got, after) {
			t.Errorf("%s: --since gives %d lines, want %d", c.name, len(got), len(after))
		}
		if got := lines(c.must(h, "logs", "-t", "--until", at, "count")); !slices.Equal(got, before) {
			t.Errorf("%s: --until gives %d lines, want %d", c.name, len(got), len(before))
		}
	}
}

// number is that of the last line of a log.
func number(log string) int {
	n := -1
	_, _ = fmt.Sscanf(log, "line %d", &n)
	return n
}

// TestFullDisk: a log that has no room stops neither the container nor the daemon, and says what it lost.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	id := strings.TrimSpace(h.MustMinictl("create", "--name", "chatty", "busybox", "sh", "-c",
		"echo first; yes $(printf %0999d 0) | head -n 3000; touch /done; while [ ! -e /room ]; do usleep 10000; done; echo again; exec sleep 600"))
	dir := "/var/lib/minictl/containers/" + id + "/log"
	if out, errOut, code := h.Run(context.Background(), "sh", "-ec", "mkdir -p "+dir+" && mount -t tmpfs -o size=64k small "+dir); code != 0 {
		t.Fatal(out, errOut)
	}

	h.MustMinictl("start", "chatty")
	l.Eventually(patient, func() error {
		if _, _, code := h.Minictl("exec", "chatty", "test", "-e", "/done"); code != 0 {
			return errf("the container waits for its log")
		}
		return nil
	})

	wantMatch(t, "what was written", h.MustMinictl("logs", "--tail", "100000", "chatty"), `^first\n`)

	// The last lines may still be in the pipe, so there must be room for them too.
	h.MustRun("mount", "-o", "remount,size=4m", dir)
	h.MustMinictl("exec", "chatty", "touch", "/room")
	l.Eventually(soon, func() error {
		out, errOut, _ := h.Docker("logs", "chatty")
		if !strings.HasSuffix(out, "0\nagain\n") || !strings.Contains(errOut, "log entries lost: no space left on device") {
			return errf("%q %q", out[max(0, len(out)-40):], errOut)
		}
		return nil
	})

	h.MustMinictl("kill", "chatty")
	h.MustRun("umount", "-l", dir)
	h.MustMinictl("rm", "-f", "chatty")
}

// TestLoudLog checks that an unlimited log cannot fill the disk completely.
func TestLoudLog(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	id := strings.TrimSpace(h.MustMinictl("create", "--name", "loud", "--log-opt", "max-size=-1",
		"busybox", "yes", "a line of a log, about as long as such lines are"))
	dir := "/var/lib/minictl/containers/" + id + "/log"
	h.MustRun("sh", "-ec", "mkdir -p "+dir+" && truncate -s 200m /run/disk && mkfs.ext4 -q -F -m 0 /run/disk && mount -o loop /run/disk "+dir)
	h.MustMinictl("start", "loud")

	l.Eventually(patient, func() error {
		if _, errOut, _ := h.Minictl("logs", "--tail", "1", "loud"); !strings.Contains(errOut, "from here on log entries are lost, until there is room") {
			return errf("it goes on: %q", errOut)
		}
		return nil
	})

	free, err := strconv.Atoi(strings.Fields(h.MustRun("stat", "-f", "-c", "%a %S", dir))[0])
	if err != nil || free < 500 { // blocks, of 1 or 4 KiB
		t.Errorf("%d blocks are free, %v", free, err)
	}

	h.MustMinictl("kill", "loud")
	h.MustRun("umount", "-l", dir)
	h.MustMinictl("rm", "-f", "loud")
}
