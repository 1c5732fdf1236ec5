package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

func TestRestoreLeavesNoOldServer(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	line := joinLine(t, h2.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h1.MustMinictl(line...)
	h3.MustMinictl(line...)

	h1.MustMinictl("service", "create", "--name", "db", "--update-monitor", "100ms", "--constraint", "node.hostname==host1",
		"--mount", "src=data,dst=/data", "--mount", "src=wal,dst=/wal", "busybox", "sh", "-c", counting)
	h1.MustMinictl("service", "update", "-d", "--constraint-rm", "node.hostname==host1", "db")
	h2.MustMinictl("volume", "copy", "data", "host3")

	t.Log("only the daemon is down")
	h1.KillDaemon()
	awaitPrinted(l, h2, "node ls", `host1 +Down`)
	fails(t, h2, 1, "only the daemon of host1 is down, so db still runs", "volume", "restore", "data", "--force")
	h1.Daemon()
	awaitPrinted(l, h2, "node ls", `host1 +Ready`)

	t.Log("the host is cut off from the cluster, but not from the user")
	laptop := l.Client("laptop")
	path := "PATH=" + sshd.StartAll(t, l, "22", filepath.Dir(built(t, "minictl"))+":"+os.Getenv("PATH"), h1, h2) + ":" + os.Getenv("PATH")
	fromLaptop := func(command string) string {
		args := []string{"env", path, built(t, "minictl"), "--config", t.TempDir(), "-H", "ssh://root@" + h2.Addr().String()}
		out, errs, _ := laptop.Run(t.Context(), append(args, strings.Fields(command)...)...)
		return out + errs
	}
	l.Partition(h1, h2)
	l.Partition(h1, h3)
	awaitPrinted(l, h2, "service ps --no-trunc db", "minictl node evacuate host")
	for _, command := range []string{"node evacuate --yes host1", "volume restore --yes data"} {
		wantMatch(t, command, fromLaptop(command), `^minictl: host1 is cut off from the cluster, but still answers at ssh://root@`)
	}

	t.Log("nobody reaches the host, and it is removed")
	l.Unplug(h1)
	l.HealAll()
	wantMatch(t, "restore", fromLaptop("volume restore --yes data"), "(?s)Switch host1 off first.*Restored data")
	h2.MustMinictl("node", "rm", "host1")
	keepsCounting(l, h1)

	l.Plug(h1)
	awaitPrinted(l, h1, "ps -q", `^$`)
	keepsCounting(l, h3)
}

// The old host was the only voter, and so still leads its own partition.
func TestHostRemovedAfterATakeoverStopsItsServer(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("service", "create", "--name", "db", "--update-monitor", "100ms", "--constraint", "node.hostname==host1",
		"--restart-delay", "100ms", "--mount", "src=data,dst=/data", "--mount", "src=wal,dst=/wal", "busybox", "sh", "-c", counting)

	l.Unplug(h1)
	takeOver(l, clients()[0], h2)
	h2.MustMinictl("node", "rm", "--force", "host1")
	keepsCounting(l, h1)

	l.Plug(h1)
	awaitPrinted(l, h1, "service ps --no-trunc db", "removed from the cluster: see")
	wantMatch(t, "the containers", h1.MustMinictl("ps", "-q"), `^$`)
}
