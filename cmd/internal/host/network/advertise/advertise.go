// Package advertise determines the addresses that this host advertises to other hosts, and the local addresses that it
// binds. The two differ behind NAT.
package advertise

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Flags are a host's addresses as a user gives them: each an IP address or an interface, or empty.
type Flags struct {
	// Advertise and Listen may have a port. An address or port that one omits is taken from the other.
	Advertise, Listen string
	DataPath          string
	DataPathPort      uint16

	// Towards is a host whose route selects the default address. Empty selects the default route.
	Towards string
}

// Options resolves the flags. An advertised address that no interface has is taken to be translated by NAT.
func (f Flags) Options() (o cluster.InitOptions, err error) {
	if port := f.DataPathPort; port != 0 && (port < 1024 || port > 49151) {
		return o, apierror.Invalid("data path port %d is outside of docker's range: choose one from 1024 to 49151, or leave it out for 4789",
			port)
	}

	advertised, bound, err := f.control("--advertise-addr")
	if err != nil {
		return o, err
	}

	dataPath, err := parse(f.DataPath, "--data-path-addr")
	if err != nil {
		return o, err
	}

	return options(advertised, bound, cmp.Or(dataPath.Addr(), advertised.Addr()), f.DataPathPort)
}

// control returns the advertised and the bound address of the control port. flag is the command-line flag that
// f.Advertise came from, for error messages.
func (f Flags) control(flag string) (advertised, bound netip.AddrPort, err error) {
	if advertised, err = parse(f.Advertise, flag); err != nil {
		return advertised, bound, err
	}
	if bound, err = parse(f.Listen, "--listen-addr"); err != nil {
		return advertised, bound, err
	}

	public, own := advertised.Addr(), bound.Addr()
	switch {
	case own.IsValid() && !own.IsUnspecified():
		_, err = interfaceOf(own)
	case isLocal(public):
		own = public
	case public.IsValid(): // no interface has the advertised address, so assume NAT
		own, err = defaultAddress(f.Towards, public, "--listen-addr")
	default:
		own, err = defaultAddress(f.Towards, public, flag)
	}

	advertised = netip.AddrPortFrom(cmp.Or(public, own), cmp.Or(advertised.Port(), bound.Port(), cluster.ControlPort))
	return advertised, netip.AddrPortFrom(own, cmp.Or(bound.Port(), advertised.Port())), err
}

func options(advertised, bound netip.AddrPort, dataPath netip.Addr, port uint16) (o cluster.InitOptions, err error) {
	o = cluster.InitOptions{Advertise: advertised, DataPath: dataPath, DataPathPort: port}
	if bound != advertised {
		o.Bind = bound
	}
	if !isLocal(dataPath) {
		o.DataPathBind = bound.Addr()
	}

	local := cmp.Or(o.DataPathBind, dataPath)
	if err := cmp.Or(checkTranslated(advertised.Addr(), bound.Addr()), checkTranslated(dataPath, local)); err != nil {
		return o, err
	}

	o.MTU, err = MTU(local)
	return o, err
}

// checkTranslated refuses an advertised address that NAT cannot translate to the local address own.
func checkTranslated(public, own netip.Addr) error {
	switch {
	case public.Is4() != own.Is4():
		return apierror.Invalid("%s cannot lead to %s, which this host would listen on: they are of different IP families", public, own)
	case !public.IsGlobalUnicast():
		_, err := interfaceOf(public)
		return err
	}
	return nil
}

// Notice returns a warning if no interface has an advertised address, since that may be a typo. Otherwise it returns
// "".
func Notice(n cluster.Node) string {
	switch {
	case n.Bind.IsValid() && !isLocal(n.Addr.Addr()):
		return fmt.Sprintf("No interface has the address %s: this host listens on %s, to which NAT must lead it.", n.Addr.Addr(), n.Bind)
	case n.DataPathBind.IsValid():
		return fmt.Sprintf("No interface has the address %s: container traffic uses %s, to which NAT must lead it.", n.DataPath, n.DataPathBind)
	}
	return ""
}

// CheckReached refuses a loopback address for a host that joins a cluster, because the members could not reach it. As
// with docker, a cluster's first host may use a loopback address until other hosts are to join.
func CheckReached(a netip.Addr, flag string) error {
	if !a.IsLoopback() {
		return nil
	}
	return apierror.Invalid("%s is a loopback address, by which no other host reaches this one: "+
		"give %s an address or an interface that others reach; this host's interfaces are %s", a, flag, interfaceNames())
}

// ForStore resolves --cluster-advertise, which is an address or an interface with an optional control port (default
// 7946). If the flag is empty, ForStore uses the source address of the route to the store's server.
func ForStore(advertise, server string) (cluster.InitOptions, error) {
	// Ignore the ports of dockerd's API, which dockerd's --cluster-advertise named. minictl's cluster does not listen
	// there.
	advertise = strings.TrimSuffix(strings.TrimSuffix(advertise, ":2375"), ":2376")

	advertised, bound, err := Flags{Advertise: advertise, Towards: server}.control("--cluster-advertise")
	if err != nil {
		return cluster.InitOptions{}, err
	}
	return options(advertised, bound, advertised.Addr(), 0)
}

// Any address outside selects the default route. These are for documentation (RFC 5737, RFC 3849).
const (
	outside4 = "192.0.2.1"
	outside6 = "2001:db8::1"
)

// IPv6Only reports whether this host has a route to the outside by IPv6, and none by IPv4.
func IPv6Only() bool {
	return !addressTo(outside4).IsGlobalUnicast() && addressTo(outside6).IsGlobalUnicast()
}

// Outbound returns the source addresses of this host's default routes, for IPv4 and IPv6.
func Outbound() (addrs []netip.Addr) {
	for _, outside := range []string{outside4, outside6} {
		if addr := addressTo(outside); addr.IsValid() {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// defaultAddress returns the source address of the route to the host towards, else of the default route, else this
// host's only IPv4 address. If public is valid, it prefers an address that NAT can translate public to.
func defaultAddress(towards string, public netip.Addr, flag string) (netip.Addr, error) {
	if a := addressTo(towards); a.IsValid() && (!public.IsValid() || a.Is4() == public.Is4() && !a.IsLoopback()) {
		return a, nil
	}

	outside := outside4
	if public.Is6() || !public.IsValid() && IPv6Only() {
		outside = outside6
	}
	if a := addressTo(outside); a.IsValid() {
		return a, nil
	}

	a, err := netip.ParseAddr(onlyAddress(net.Interfaces()))
	if err != nil {
		return a, apierror.Invalid("this host has no route to the outside to tell its address by: give %s an address or an interface", flag)
	}
	return a, nil
}

// addressTo returns the source address of the route to remote, or the zero Addr without a route. No packet is sent.
func addressTo(remote string) netip.Addr {
	host, _ := split(remote)
	if host == "" {
		return netip.Addr{}
	}

	const discardPort = "9" // any port will do: connecting a UDP socket only looks up the route
	c, err := net.Dial("udp", net.JoinHostPort(host, discardPort))
	if err != nil {
		return netip.Addr{}
	}
	defer c.Close()

	return netip.MustParseAddrPort(c.LocalAddr().String()).Addr().Unmap()
}
