package e2e

import (
	"cmp"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDoctorServices breaks the way to a service at each of its stages, and checks that doctor names the stage.
func TestDoctorServices(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h1, h2 := pair(t, l)
	h3 := start(t, l, "host3")
	h3.MustMinictl(append(joinArgs(t, h1), h1.Addr().String())...)

	h1.MustMinictl("network", "create", "-d", "overlay", "shop")
	h2.MustMinictl(strings.Fields("run -d --name client --network shop -p 8090:80 busybox sleep 6000")...)
	createReplicas(t, h1, "--name web --network name=shop,alias=www -p 8080:80 -p 8081:81 --constraint node.hostname==host1", "httpd -f")
	createReplicas(t, h1, "--name none --replicas 0", "true")

	for _, c := range [][2]string{
		{"web:8080", `(?s)to host1:8080 +ok.*to host2:8080 +ok.*to host3:8080 +ok.*Nothing is wrong`},
		{"", `(?s)forwarded ports +ok.*Nothing is wrong`},
		{"client www:80", `(?s)from client to web\.1\.\w+ +ok.*from client to www:80 +ok.*Nothing is wrong`},
		{"client tasks.web", `to web\.1\.\w+ +ok.*\n\nNothing is wrong`},
		{"web client", `from web to client +ok`},
		{"web", `Nothing in web\S+ listens on port 81; it listens on 80`},
		{"web:80", "(?s)failed: not-published.*doctor web:8080"},
		{"client none", "(?s)failed: no-replica.*scale none=1"},
		{"client", "failed: no-service"},
	} {
		awaitPrinted(l, h2, "doctor "+c[0], c[1])
	}

	sandbox := strings.TrimSpace(h2.MustMinictl("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", "client"))
	for _, c := range []struct {
		host              *lab.Host
		netns, hook, rule string
		args, want        string
	}{
		{h2, "", "forward", "tcp dport 8080 drop", "web:8080", `to host2:8080 +failed: port-blocked\n.*host3:8080 +ok`},
		{h1, "", "postrouting", "iifname mc-ingress drop", "web:8080", `host1:8080 +ok\n.*failed: port-forwarding`},
		{h1, "", "prerouting", "meta mark set 0", "", `(?s)failed: return-path.*reach web on host1.*Type on host1`},
		{h2, sandbox, "output", "tcp dport 80 ct status dnat drop", "client web:80", "failed: service-address"},
	} {
		nft := []string{"nsenter", "--net=" + cmp.Or(c.netns, "/proc/self/ns/net"), "nft"}
		c.host.MustRun(append(nft, "table ip fault { chain c { type filter hook "+c.hook+" priority 1000; "+c.rule+"; }; }")...)
		awaitPrinted(l, h2, "doctor "+c.args, c.want)
		c.host.MustRun(append(nft, "delete table ip fault")...)
	}

	createReplicas(t, h1, "--name late -p 8090:80 --constraint node.hostname==host1", "httpd -f")
	awaitPrinted(l, h1, "doctor late", `(?s)failed: port-closed.*not open on host2`)

	worker := start(t, l, "host4")
	joinWorker(t, h1, worker)
	doctorWithWorker(t, l, h1, worker)
}

// doctorWithWorker checks that a manager's doctor covers a worker, and that the worker's own covers its affairs and no more.
func doctorWithWorker(t *testing.T, l *lab.Lab, manager, worker *lab.Host) {
	manager.MustMinictl("service", "rm", "late", "none")
	worker.MustMinictl(strings.Fields("run -d --name guest --network shop busybox sleep 6000")...)
	createReplicas(t, manager, "--name edge --network shop --constraint node.hostname==host4", "httpd -f")

	for _, c := range []struct {
		host       *lab.Host
		args, want string
	}{
		{manager, "doctor", `(?s)host3 - host4 +ok.*forwarded ports +ok.*Nothing is wrong`},
		{manager, "doctor guest web:80", `(?s)from guest to web:80 +ok.*Nothing is wrong`},
		{manager, "doctor client edge:81", `Nothing in edge\S+ listens on port 81; it listens on 80`},
		{manager, "doctor web:8080", `(?s)to host4:8080 +ok.*Nothing is wrong`},
		{manager, "cluster ps", `guest +host4`},

		{worker, "doctor", `^(host\d - host4 +ok.*\n){3}other hosts +skipped: .*run minictl doctor on host1\ncontainers +ok: started one on host4\n\nNo problem`},
		{worker, "doctor guest client", `(?s)from host4 to host2 +ok.*from guest to client +ok.*Nothing is wrong`},
		{worker, "doctor edge www:80", `(?s)from edge to web\.1\.\w+ +ok.*from edge to www:80 +ok.*Nothing is wrong`},
		{worker, "doctor guest web:81", `(?s)refuses connections to port 81.*same command on host1`},
		{worker, "doctor web:8080", `(?s)from host4 to host1:8080 +ok.*Nothing is wrong`},
		{worker, "doctor client web", `(?s)client does not run on this host.*Type on host1:\s+minictl doctor client web`},
		{worker, "cluster status", `shown on the managers: host1, host2, host3`},
	} {
		awaitPrinted(l, c.host, c.args, c.want)
	}

	page := regexp.MustCompile(`(?s)<script.*?</script>`).ReplaceAllString(fetch(t, worker, "http://127.0.0.1:7947/"), "")
	if !strings.Contains(page, "guest") || strings.Contains(page, "client") || strings.Contains(page, "<h2>Services") {
		t.Errorf("the worker's page should show its own containers and nothing else:\n%s", page)
	}
	wantMatch(t, "the manager's page", fetch(t, manager, "http://127.0.0.1:7947/"), `<td>host4</td>\n.*\n<td class="tight">worker<`)
}
