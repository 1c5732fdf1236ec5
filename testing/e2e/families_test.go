package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestFamilies checks addresses and published ports where IPv4 and IPv6 differ.
func TestFamilies(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, laptop := start(t, l, "host1"), l.Client("laptop")
	at4, at6 := h.Addr().String(), "["+sixth(h, 11)+"]"
	client6 := sixth(laptop, 99)
	h.MustRun("ip", "addr", "add", "fe80::11/64", "dev", "eth0", "nodad")
	laptop.MustRun("ip", "addr", "add", "fe80::99/64", "dev", "eth0", "nodad")

	do := func(command string) string { return h.MustMinictl(strings.Fields(command)...) }
	serve := func(flags string) { do("run -d " + flags + " busybox httpd -f -vv -h /etc") }
	want := func(command, pattern string) {
		t.Helper()
		wantMatch(t, command, do(command), pattern)
	}
	answers := func(from *lab.Host, address, port string) {
		t.Helper()
		l.Eventually(soon, func() error {
			const get = `exec 3<>/dev/tcp/$0/$1 && printf 'GET /hosts HTTP/1.0\r\n\r\n' >&3 && grep -q localhost <&3`
			if _, errOut, code := from.Run(t.Context(), "timeout", "5", "bash", "-c", get, strings.Trim(address, "[]"), port); code != 0 {
				return errf("%s:%s does not answer %s: %s", address, port, from.Name(), errOut)
			}
			return nil
		})
	}

	const option = " -o com.docker.network.bridge."
	do("network create --subnet 172.30.0.0/16 four")
	do("network create --ipv4=false --subnet fd00:6::/64 six")
	do("network create --ipv6" + option + "gateway_mode_ipv6=routed routed")
	do("network create --internal --subnet 192.168.135.0/31" + option + "inhibit_ipv4=true pair")

	// Each family has its own network. The default bridge's address exists though no container is on it.
	const both = `^0\.0\.0\.0:8080\n\[::\]:8080\n$`
	serve("--name web --network six --network four --network pair -p 8080:80 -p 172.17.0.1:81:81 --add-host hg:host-gateway")
	want("port web 80", both)
	want("exec web grep hg /etc/hosts", `^172\.30\.0\.1\thg\nfd00:6::1\thg\n$`)
	answers(laptop, at6, "8080")
	l.Eventually(soon, func() error {
		if _, log, _ := h.Minictl("logs", "web"); !strings.Contains(log, client6) {
			return errf("the client's address is lost: %s", log)
		}
		return nil
	})
	answers(h, "fe80::11%eth0", "8080")
	answers(laptop, "fe80::11%eth0", "8080")

	for _, change := range []string{"disconnect", "connect"} {
		do("network " + change + " six web")
		want("port web 80", both)
		answers(laptop, at4, "8080")
		answers(laptop, at6, "8080")
	}

	// A routed family has no port on the host.
	serve("--name half --network routed --network pair -p 8081:80")
	want("port half 80", `^0\.0\.0\.0:8081\n\[::\]:\n$`)
	answers(laptop, at4, "8081")
	if c, err := dial(laptop, at6+":8081"); err == nil {
		c.Close()
		t.Error("the host's port answers for the routed family")
	}
	want("exec half wget -qO- http://192.168.135.0/hosts", `localhost`)

	const off = "--sysctl=net.ipv6.conf.all.disable_ipv6=1"
	serve("--name no6 --network routed -p 8082:80 " + off)
	want("inspect no6", `"routed": \{[^}]*"GlobalIPv6Address": ""`)
	want("exec no6 cat /etc/hosts", `^[^:]+$`)
	answers(h, "::1", "8082")
	fails(t, h, 125, `network six has only IPv6`, "run", "--rm", "--network", "six", off, "busybox", "true")
}
