package e2e

import (
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestLimits: each limit holds inside the container, not only in inspect, whichever program makes it.
func TestLimits(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	t.Run("runc", func(t *testing.T) {
		t.Parallel()
		l := lab.New(t)
		testLimits(t, start(t, l, "host1"))
	})
	t.Run("crun", func(t *testing.T) {
		t.Parallel()
		l := lab.New(t)
		testLimits(t, withCrun(t, l, "host1"))
	})
}

func testLimits(t *testing.T, h *lab.Host) {
	t.Helper()
	before := h.Snapshot()
	printQuota := catCgroup("cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us", "cpu.max")
	for _, c := range []struct {
		name, flags, script, pattern string
		code                         int
	}{
		{"memory", "-m 16m", "tail /dev/zero", ``, 137},
		{"memory and swap", "-m 16m --memory-swap 16m",
			catCgroup("memory/memory.limit_in_bytes memory/memory.memsw.limit_in_bytes", "memory.max memory.swap.max"),
			byCgroup(`^16777216\n16777216$`, `^16777216\n0$`), 0},
		// Until runc executes the command, its own threads count towards the limit. It has five or more.
		{"pids", "--pids-limit 20", "for i in $(seq 30); do sleep 600 & echo $i; done", `\n19\n.*can't fork`, 2},
		{"cpus", "--cpus 0.25", printQuota, `^25000\s100000$`, 0},
		{"cpu quota", "--cpu-quota 50000 --cpu-period 200000", printQuota, `^50000\s200000$`, 0},
		// The runtime converts shares to a weight: older ones by a linear formula, newer ones by a quadratic one.
		{"cpu shares", "-c 512", catCgroup("cpu/cpu.shares", "cpu.weight"), byCgroup(`^512$`, `^(20|59)\n`), 0},
		{"cpuset", "--cpuset-cpus 0", "grep Cpus_allowed_list /proc/self/status; nproc", `Cpus_allowed_list:\s*0\n1$`, 0},
		{"ulimit", "--ulimit nofile=64:128 --ulimit core=0", "ulimit -Sn; ulimit -Hn; ulimit -c", `^64\n128\n0$`, 0},
		{"shm-size", "--shm-size 1m", "dd if=/dev/zero of=/dev/shm/x bs=64k count=32", `No space left`, 1},
		{"shm by default", "", "df -k /dev/shm", ` 65536 `, 0},
		{"read-only", "--read-only", "touch /x", `Read-only file system`, 1},
		{"read-only with tmpfs", "--read-only --tmpfs /run:size=64k", "touch /run/x && dd if=/dev/zero of=/run/y bs=1k count=128", `No space left`, 1},
		{"sysctl", "--sysctl net.ipv4.ip_unprivileged_port_start=7 --sysctl kernel.shm_rmid_forced=1", "cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/kernel/shm_rmid_forced", `^7\n1$`, 0},
		{"sysctls are read-only", "", "echo 1 > /proc/sys/net/ipv4/ip_forward", `Read-only file system`, 1},
		{"capabilities", "", "grep CapEff /proc/self/status", `00000000a80425fb`, 0},
		{"cap-drop", "--cap-drop ALL --cap-add chown", "grep CapEff /proc/self/status; touch /f && chown 1 /f && mknod /null c 1 3", `0000000000000001(.|\n)*Operation not permitted`, 1},
		{"cap-add", "--cap-add NET_ADMIN", "ip link set lo mtu 1400 && cat /sys/class/net/lo/mtu", `^1400$`, 0},
		{"without it", "", "ip link set lo mtu 1400", `Operation not permitted`, 2},
		{"no-new-privileges", "--security-opt no-new-privileges", "grep NoNewPrivs /proc/self/status", `NoNewPrivs:\s*1`, 0},
		{"seccomp", "", "grep Seccomp: /proc/self/status; unshare -U true", `Seccomp:\s*2(.|\n)*Operation not permitted`, 1},
		{"seccomp unconfined", "--security-opt seccomp=unconfined", "grep Seccomp: /proc/self/status", `Seccomp:\s*0`, 0},
		{"user", "-u 33:5 --group-add 9", "id -u; id -g; id -G", `^33\n5\n5 9$`, 0},
		{"oom-score-adj", "--oom-score-adj 500", "cat /proc/self/oom_score_adj", `^500$`, 0},
		{"devices", "", "mknod /k c 1 99 && cat /k", `Operation not permitted`, 1},
		{"device", "--device /dev/null:/dev/mine:rw", "echo x > /dev/mine && mknod /n c 1 3 && echo y > /n", ``, 0},
		{"device rule", "--device-cgroup-rule=c_1:99_r", "mknod /k c 1 99 && cat /k", `No such device or address`, 1},
		{"privileged", "--privileged", "grep -E 'CapEff|Seccomp:' /proc/self/status; mkdir " + childCgroup + " && rmdir " + childCgroup + " && mount -t tmpfs t /mnt0 2>/dev/null || mkdir /mnt0 && mount -t tmpfs t /mnt0 && echo 1 > /proc/sys/net/ipv4/ip_forward && echo all", `Seccomp:\s*0\n(.|\n)*all`, 0},
		{"cgroupns private", "--cgroupns private", "cat /proc/self/cgroup", ownCgroup + `/\n`, 0},
		{"cgroupns host", "--cgroupns host", "cat /proc/self/cgroup", ownCgroup + `/minictl/[0-9a-f]{64}\n`, 0},
		{"pid host", "--pid host", "ps | grep -c 'minictl daemon'", `[1-9]`, 0},
		{"uts host", "--uts host", "hostname", `^host1$`, 0},
		{"ipc host", "--ipc host", "df /dev/shm | tail -n 1", `/dev/shm`, 0},
		{"ipc none", "--ipc none", "grep -c /dev/shm /proc/mounts", `^0$`, 1},
		{"init", "--init", "cat /proc/1/cmdline | tr '\\000' ' '; echo $$", `^/sbin/docker-init -- sh -c .* \d\d*$`, 0},
		{"init's exit code", "--init", "exit 7", ``, 7},
	} {
		t.Run(c.name, func(t *testing.T) {
			args := []string{"run", "--name", "limited"}
			for f := range strings.FieldsSeq(c.flags) {
				args = append(args, strings.ReplaceAll(f, "_", " "))
				if strings.HasPrefix(f, "net.") || strings.HasPrefix(f, "kernel.") || strings.HasPrefix(f, "NET_") {
					args[len(args)-1] = f
				}
			}

			out, errOut, code := h.Minictl(append(args, "busybox", "sh", "-c", c.script)...)
			if code != c.code {
				t.Errorf("code %d, want %d", code, c.code)
			}

			wantMatch(t, c.script, strings.TrimSpace(out)+"\n"+strings.TrimSpace(errOut), strings.TrimSuffix(c.pattern, "$"))
			if c.name == "memory" {
				if got := clients()[0].field(h, "limited", "{{.State.OOMKilled}} {{.State.ExitCode}} {{.HostConfig.MemorySwap}}"); got != "true 137 33554432" {
					t.Errorf("after want of memory: %s", got)
				}
				wantMatch(t, "events", happened(h, "limited"), `start oom die$`)
			}
			h.MustMinictl("rm", "limited")
		})
	}

	if diff := lab.Diff(before, h.Snapshot()); diff != "" {
		t.Errorf("left behind:\n%s", diff)
	}

	for _, c := range []struct{ flags, pattern string }{
		{"-m 1m", `Minimum memory limit allowed is 6MB`},
		{"-m 16m --memory-swap 8m", `Minimum memoryswap limit should be larger than memory limit`},
		{"--cpus 4096", `as there are only ` + itoa(runtime.NumCPU()) + ` CPUs available`},
		{"--cpuset-cpus 4000", `Requested CPUs are not available - requested 4000`},
		{"--cpuset-cpus x", `Invalid value x for cpuset cpus`},
		{"--cpu-quota 10", `CPU cfs quota can not be less than 1ms`},
		{"--cap-add nope", `(?i)nope`},
		{"--device /dev/nope", `adding custom device "/dev/nope": no such file or directory`},
		{"--pid container:nope", `No such container: nope`},
		{"--health-cmd x --health-interval 1us", `Interval in Healthcheck cannot be less than 1ms`},
	} {
		_, errOut, code := h.Minictl(append(append([]string{"run", "--rm"}, strings.Fields(c.flags)...), "busybox", "true")...)
		if code != 125 && code != 127 { // docker's code for whatever says "no such file"
			t.Errorf("%s: code %d", c.flags, code)
		}
		wantMatch(t, c.flags, errOut, c.pattern)
		if got := h.MustMinictl("ps", "-aq"); got != "" {
			t.Errorf("%s: left %s", c.flags, got)
		}
	}
}

// TestInit: the little pid 1 passes signals on and reaps orphans, also for a user who may not read root's files.
func TestInit(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")

	// systemd gives the daemon a score of its own, which is not the containers'.
	h.MustRun("sh", "-c", "echo 300 >/proc/$(cat /run/minictl/daemon.lock)/oom_score_adj")
	h.MustMinictl("run", "-d", "--init", "-u", "nobody", "--name", "reaped", "busybox", "sh", "-c",
		"trap 'exit 5' TERM; (sleep 0 & ) ; (sh -c 'sleep 0 & exec true') ; while :; do sleep 60 & wait $!; done")

	l.Eventually(soon, func() error {
		out := h.MustMinictl("exec", "reaped", "ps", "-o", "stat,args")
		if strings.Contains(out, "Z") || !regexp.MustCompile(childSleeps).MatchString(out) {
			return errf("%s", out)
		}
		return nil
	})

	if got := h.MustMinictl("exec", "reaped", "cat", "/proc/1/oom_score_adj", "/proc/self/oom_score_adj"); got != "0\n0\n" {
		t.Errorf("oom_score_adj of init and exec: %q, want 0", got)
	}

	h.MustDocker("stop", "reaped") // within the ten seconds, or it would be 137
	if got := clients()[0].field(h, "reaped", "{{.State.ExitCode}}"); got != "5" {
		t.Errorf("exit code %s, want the trap's 5", got)
	}
	fails(t, h, 127, `nope`, "run", "--rm", "--init", "busybox", "nope")
}

func TestSidecarKeepsItsOwnInterfaces(t *testing.T) {
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("run", "-d", "--name", "main", "busybox", "sleep", "600")
	h.MustMinictl("run", "-d", "--name", "sidecar", "--network", "container:main", "--cap-add", "NET_ADMIN", "busybox", "sleep", "600")
	h.MustMinictl("exec", "sidecar", "ip", "link", "add", "side0", "type", "veth")

	h.MustMinictl("rm", "-f", "main")
	if links := h.MustMinictl("exec", "sidecar", "ip", "link"); !strings.Contains(links, " side0") || strings.Contains(links, " eth0") {
		t.Errorf("the sidecar has:\n%s", links)
	}
}

// TestSharedNamespaces: pid and ipc of another container.
func TestSharedNamespaces(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	before := h.Snapshot()
	h.MustMinictl("run", "-d", "--name", "donor", "--ipc", "shareable", "--shm-size", "2m", "busybox", "sleep", "4321")
	h.MustMinictl("exec", "donor", "sh", "-c", "echo shared > /dev/shm/note")
	wantMatch(t, "pid", h.MustMinictl("run", "--rm", "--pid", "container:donor", "busybox", "ps"), `sleep 4321`)
	wantMatch(t, "ipc", h.MustDocker("run", "--rm", "--ipc", "container:donor", "busybox", "sh", "-c", "cat /dev/shm/note; df -k /dev/shm"), `shared\n(.|\n)* 2048 `)
	wantMatch(t, "exec", h.MustMinictl("exec", "donor", "grep", "CapEff", "/proc/self/status"), `00000000a80425fb`)
	wantMatch(t, "exec --privileged", h.MustMinictl("exec", "--privileged", "donor", "grep", "CapEff", "/proc/self/status"), `000001f`)
	h.KillDaemon()
	h.Daemon()
	wantMatch(t, "ipc after the daemon's restart", h.MustMinictl("run", "--rm", "--ipc", "container:donor", "busybox", "cat", "/dev/shm/note"), `shared`)
	h.MustMinictl("run", "-d", "--name", "private", "busybox", "sleep", "600")
	fails(t, h, 125, `non-shareable IPC`, "run", "--rm", "--ipc", "container:private", "busybox", "true")
	h.MustMinictl("rm", "-f", "donor", "private")
	fails(t, h, 125, `No such container: donor`, "run", "--rm", "--pid", "container:donor", "busybox", "true")

	if _, err := os.Stat(h.Path("/run/minictl/shm")); err == nil {
		if left, _ := os.ReadDir(h.Path("/run/minictl/shm")); len(left) > 0 {
			t.Errorf("shared memory left: %v", left)
		}
	}
	if diff := lab.Diff(before, h.Snapshot()); diff != "" {
		t.Errorf("left behind:\n%s", diff)
	}
}
