// Package advertise finds the addresses by which other hosts reach this one, among what its interfaces have.
package advertise

import (
	"net"
	"net/netip"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Options resolves what the user calls an address: an IP of this host, an interface, or nothing for the one that
// leads outside.
func Options(advertise, dataPath string, port uint16) (o cluster.InitOptions, err error) {
	if port != 0 && (port < 1024 || port > 49151) {
		return o, apierror.Invalid("data path port %d is outside of docker's range: choose one from 1024 to 49151, or leave it out for 4789",
			port)
	}

	a, err := localAddress(advertise, "--advertise-addr")
	if err != nil {
		return o, err
	}
	d := a
	if dataPath != "" {
		if d, err = localAddress(dataPath, "--data-path-addr"); err != nil {
			return o, err
		}
	}

	mtu, err := MTU(d.Addr())
	if err != nil {
		return o, err
	}
	return cluster.InitOptions{Advertise: a, DataPath: d.Addr(), DataPathPort: port, MTU: mtu}, nil
}

// CheckReached refuses a loopback address for a host that joins others: they would wait for it in vain. The first host of a
// cluster may have one, as with docker, until others are to join it.
func CheckReached(a netip.Addr, flag string) error {
	if !a.IsLoopback() {
		return nil
	}
	return apierror.Invalid("%s is a loopback address, by which no other host reaches this one: "+
		"give %s an address or an interface that others reach; this host's interfaces are %s", a, flag, interfaceNames())
}

// AddressTo returns this host's address on the way to another: the natural one to advertise there. It is empty if no route leads
// there. No packet is sent.
func AddressTo(remote string) string {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	c, err := net.Dial("udp", net.JoinHostPort(host, "9"))
	if err != nil {
		return ""
	}
	defer c.Close()
	return netip.MustParseAddrPort(c.LocalAddr().String()).Addr().Unmap().String()
}

// ForStore resolves --cluster-advertise: an address or interface of this host, with the control port if it is not
// 7946; or nothing, for the address that leads to the store's server.
func ForStore(advertise, server string) (cluster.InitOptions, error) {
	// Ports of dockerd's API, which its --cluster-advertise named. Nothing of a cluster listens there.
	advertise = strings.TrimSuffix(strings.TrimSuffix(advertise, ":2375"), ":2376")
	if advertise == "" {
		advertise = AddressTo(server)
	}
	a, err := localAddress(advertise, "--cluster-advertise")
	if err != nil {
		return cluster.InitOptions{}, err
	}
	mtu, err := MTU(a.Addr())
	if err != nil {
		return cluster.InitOptions{}, err
	}
	return cluster.InitOptions{Advertise: a, MTU: mtu}, nil
}
