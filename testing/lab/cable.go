package lab

import (
	"fmt"
	"net/netip"
	"strings"
)

// Machine is a [Host] or a [Router]: something with a cable.
type Machine interface{ uplink() *cable }

// cable is a veth pair from a machine to a switch. All switches are bridges in the underlay's namespace, so that one
// table holds all faults and one socket captures all frames.
type cable struct {
	name   string // of the machine, and of the pair's end in the underlay's namespace
	bridge string // the switch
	line   *line  // what lies between that end and the switch; nil if nothing does
}

func (c *cable) uplink() *cable { return c }

// port returns the name under which the switch knows the cable.
func (c *cable) port() string {
	if c.line != nil {
		return c.line.port
	}
	return c.name
}

// lay returns the ip commands that create the cable. Its other end is the link of that name in the namespace of process pid.
func (c *cable) lay(link, mac string, pid int) string {
	master := c.bridge
	if c.line != nil {
		master = c.line.bridge
	}
	return fmt.Sprintf("link add name %[1]s type veth peer name %s address %s netns %d\nlink set dev %[1]s master %[5]s up\n",
		c.name, link, mac, pid, master)
}

// addSwitch returns the ip commands that create a bridge. Multicast snooping without a querier would drop IPv6 neighbour
// discovery.
func addSwitch(name string) string {
	return fmt.Sprintf("link add name %[1]s type bridge stp_state 0 forward_delay 0 mcast_snooping 0\nlink set dev %[1]s up\n", name)
}

// routes returns the ip commands that lead eth0, which has the given address, to the rest of the lab. Both of the
// underlay's subnets are on the link, so that no frame between machines is routed past the faults.
func (l *Lab) routes(addr netip.Addr, behind *Router) string {
	if behind != nil {
		return fmt.Sprintf("route replace default via %s dev eth0\n", behind.inside)
	}

	var b strings.Builder
	for _, subnet := range []string{Subnet, Internet} {
		if l.nextPublic > firstOctet && !netip.MustParsePrefix(subnet).Contains(addr) {
			fmt.Fprintf(&b, "route replace %s dev eth0\n", subnet)
		}
	}
	return b.String() + "route replace default via " + Gateway + " dev eth0\n"
}

// batch runs ip commands in the network namespace of a process.
func batch(pid int, script string) error { return runIn(pid, netOnly, script, "ip", "-batch", "-") }
