package e2e

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// fileServer serves /d on port 80, and exits with 0 when it is told to stop.
const fileServer = `trap "exit 0" TERM; mkdir -p /d; httpd -f -h /d & wait`

// createReplicas creates a busybox service without waiting, and returns the warnings.
func createReplicas(t *testing.T, h *lab.Host, flags, script string) string {
	t.Helper()
	_, errOut, code := h.Minictl(slices.Concat(strings.Fields("service create -d "+flags), []string{"busybox", "sh", "-c", script})...)
	if code != 0 {
		t.Fatalf("service create %s: code %d: %s", flags, code, errOut)
	}
	return errOut
}

// awaitPrinted waits until a command prints what matches.
func awaitPrinted(l *lab.Lab, h *lab.Host, command, pattern string) {
	clients()[0].awaitPrinted(l, h, command, pattern)
}

func (c cli) awaitPrinted(l *lab.Lab, h *lab.Host, command, pattern string) {
	l.Eventually(patient, func() error {
		if out, errOut, _ := c.try(h, strings.Fields(command)...); !regexp.MustCompile(pattern).MatchString(out) {
			return errf("%s: %s: want /%s/ in:\n%s%s", h.Name(), command, pattern, out, errOut)
		}
		return nil
	})
}

// awaitServed waits until a client on the host gets a file with that content from a published port.
func awaitServed(l *lab.Lab, h *lab.Host, portAndPath, want string) {
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: h.Dial}}
	l.Eventually(patient, func() error {
		resp, err := client.Get("http://" + h.Addr().String() + ":" + portAndPath)
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		if got, err := io.ReadAll(resp.Body); string(got) != want {
			return errf("%s at %s: %q, %v; want %q", portAndPath, h.Name(), got, err, want)
		}
		return nil
	})
}

// TestReplicaKeepsItsData follows one replica, which notes each of its starts in its volume.
func TestReplicaKeepsItsData(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	h2.MustRun("mkdir", "/var/lib/minictl/disk")
	h2.MustMinictl(strings.Fields("volume create -o type=none -o o=bind -o device=/var/lib/minictl/disk data")...)
	for _, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("run", "--rm", "-v", "data:/d", "busybox", "sh", "-c", "printf "+h.Name()+" > /d/log")
	}
	join(t, h1, h2)
	h1.MustMinictl("secret", "create", "pw", "/etc/passwd")

	deploy := func() {
		createReplicas(t, h1, "--name db -p 8080:80 --mount src=data,dst=/d --secret pw --restart-condition on-failure --stop-grace-period 1h",
			"test -s /run/secrets/pw && printf + >> /d/log; nc -ll -p 81 -e cat & "+fileServer)
	}

	t.Log("two hosts have brought a volume of that name")
	deploy()
	awaitPrinted(l, h1, "service ps --no-trunc db", "volume data is on host1 and host2.*minictl service bind db.1 HOST")
	wantMatch(t, "bind", h1.MustMinictl("service", "bind", "db", "host2"), "^db.1 is bound to volume data on host2\n$")
	awaitServed(l, h1, "8080/log", "host2+")

	t.Log("an idle client does not hold an update up for the grace period")
	h1.MustMinictl(strings.Fields("service update -d --publish-add 8081:81 db")...)
	awaitServed(l, h1, "8080/log", "host2++")
	idle, err := h1.Dial(t.Context(), "tcp", h1.Addr().String()+":8081")
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	h1.MustMinictl("service", "update", "-d", "--force", "db")
	awaitServed(l, h1, "8080/log", "host2+++")

	t.Log("the binding outlives the service")
	h1.MustMinictl("service", "rm", "db")
	awaitPrinted(l, h1, "service volumes", `db.1 +data +host2 +service removed`)
	deploy()
	awaitServed(l, h1, "8080/log", "host2++++")
	awaitPrinted(l, h2, "service ls", ` 1/1 `)

	t.Log("a reboot, without a quorum and with one")
	h1.Halt()
	for _, want := range []string{"host2+++++", "host2++++++"} {
		h2.MustMinictl("daemon", "--halt")
		h2.StopDaemon()
		h2.Halt()
		h2.Boot()
		h2.Daemon()
		awaitServed(l, h2, "8080/log", want)
		if h1.Pid() == 0 {
			h1.Boot()
			h1.Daemon()
			awaitServed(l, h1, "8080/log", want)
		}
	}

	t.Log("a directory binds too, although the constraint allows both hosts")
	for _, h := range []*lab.Host{h1, h2} {
		h.MustRun("sh", "-c", "mkdir /var/lib/minictl/site && printf "+h.Name()+" > /var/lib/minictl/site/log")
	}
	createReplicas(t, h1, "--name site -p 8082:80 --constraint node.role==manager --mount type=bind,src=/var/lib/minictl/site,dst=/d", fileServer)
	awaitPrinted(l, h1, "service volumes site", `site.1 +/var/lib/minictl/site +host\d +bound`)
	wantMatch(t, "bind", h1.MustMinictl("service", "bind", "site", "host2"), "^site.1 is bound to whatever is in /var/lib/minictl/site on host2\n$")
	awaitServed(l, h1, "8082/log", "host2")

	t.Log("its host is lost, and the user starts afresh")
	h2.Halt()
	awaitPrinted(l, h1, "service ps --no-trunc site", "/site is on host2, which is down.*minictl service bind site.1 HOST")
	fails(t, h1, 1, `minictl node evacuate host2`, "node", "rm", "host2")
	h1.MustMinictl("service", "bind", "site", "host1")
	awaitServed(l, h1, "8082/log", "host1")
	h1.MustMinictl("service", "rm", "site")
	awaitPrinted(l, h1, "service ps --no-trunc db", "volume data is on host2, which is down")
	h1.MustMinictl("volume", "rm", "data")
	awaitPrinted(l, h1, "service bind --empty db host1", "a new, empty volume")
	awaitServed(l, h1, "8080/log", "+")

	t.Log("removing the volume ends the binding")
	h1.MustMinictl("service", "rm", "db")
	awaitPrinted(l, h1, "volume rm data", "data")
	awaitPrinted(l, h1, "service volumes", `^REPLICA +VOLUME +NODE +STATUS( +COPY)?\n$`)
}

// TestReplicasAvoidBrokenHosts has host2 lack a directory, and then any room on its disk.
func TestReplicasAvoidBrokenHosts(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), l.Host("host2")
	h2.MustRun("sh", "-ec", "mkdir -p /var/lib/minictl && mount -t tmpfs -o size=256m small /var/lib/minictl")
	h2.Daemon()
	loadImages(t, h2)
	join(t, h1, h2)

	h1.MustRun("mkdir", "/run/only")
	createReplicas(t, h1, "--name files --replicas 2 --restart-delay 1s --mount type=bind,src=/run/only,dst=/d", fileServer)
	createReplicas(t, h1, "--name web --replicas 2 --update-parallelism 0", fileServer)
	awaitPrinted(l, h1, "ps -q --filter name=^files", `^\w+\n\w+\n$`)
	awaitPrinted(l, h2, "ps -q --filter name=^web", `^\w+\n$`)

	h2.MustRun("sh", "-c", "dd if=/dev/zero of=/var/lib/minictl/filler bs=4k 2>&1 | grep 'No space'")
	createReplicas(t, h1, "--name late --replicas 2", fileServer)
	h1.MustMinictl(strings.Fields("service update -d --container-label-add new web")...)
	awaitPrinted(l, h1, "ps -q --filter name=^late", `^\w+\n\w+\n$`)
	awaitPrinted(l, h1, "ps -q --filter label=new", `^\w+\n\w+\n$`)

	h2.MustRun("rm", "/var/lib/minictl/filler")
	awaitPrinted(l, h2, "ps -q", `^$`)
}
