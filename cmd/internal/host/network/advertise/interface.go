package advertise

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver/nl"
)

// parse resolves an IP address or an interface's name, with or without a port. Omitted parts are zero.
func parse(s, flag string) (netip.AddrPort, error) {
	host, digits := split(s)
	port, err := strconv.ParseUint(cmp.Or(digits, "0"), 10, 16)
	if err != nil {
		return netip.AddrPort{}, apierror.Invalid("%s %s: %q is not a port", flag, s, digits)
	}

	a, err := netip.ParseAddr(host)
	if err != nil && host != "" {
		if a, err = interfaceAddress(host, flag); err != nil {
			return netip.AddrPort{}, err
		}
	}
	if a.Zone() != "" {
		return netip.AddrPort{}, apierror.Invalid("%s %s: an address with a zone means nothing to other hosts", flag, s)
	}
	return netip.AddrPortFrom(a.Unmap(), uint16(port)), nil
}

// split cuts off the port, if there is one.
func split(addr string) (host, port string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return strings.Trim(addr, "[]"), ""
	}
	return host, port
}

func isLocal(a netip.Addr) bool {
	_, err := interfaceOf(a)
	return err == nil
}

// interfaceAddress returns the one address of the interface named s: its IPv4 address or, without any, its IPv6 address.
func interfaceAddress(s, flag string) (netip.Addr, error) {
	ifc, err := net.InterfaceByName(s)
	if err != nil {
		return netip.Addr{}, apierror.Invalid("%s %s is neither an address nor an interface of this host; its interfaces are %s",
			flag, s, interfaceNames())
	}
	addrs, err := ifc.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("list the addresses of %s: %w", s, err)
	}

	var v4, v6 []netip.Addr
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		switch {
		case err != nil || p.Addr().Is6() && p.Addr().IsLinkLocalUnicast():
		case p.Addr().Is4():
			v4 = append(v4, p.Addr())
		default:
			v6 = append(v6, p.Addr())
		}
	}

	if len(v4) == 0 {
		v4 = v6 // an interface of IPv6 alone
	}
	switch len(v4) {
	case 1:
		return v4[0], nil
	case 0:
		return netip.Addr{}, apierror.Invalid("interface %s has no address: give %s an address", s, flag)
	}
	return netip.Addr{}, apierror.Invalid("interface %s has several addresses (%v): give %s one of them", s, v4, flag)
}

// onlyAddress returns this host's IPv4 address if there is exactly one, and otherwise "". It serves hosts without a
// default route. Loopback, link-local addresses and the bridges of minictl and docker do not count.
func onlyAddress(all []net.Interface, _ error) string {
	found := ""
	for _, i := range all {
		if i.Flags&net.FlagLoopback != 0 || containersBridge.MatchString(i.Name) {
			continue
		}
		addrs, _ := i.Addrs() // an interface that was just removed has no addresses
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err != nil || !p.Addr().Is4() || p.Addr().IsLinkLocalUnicast() {
				continue
			}
			if found != "" {
				return ""
			}
			found = p.Addr().String()
		}
	}
	return found
}

var containersBridge = regexp.MustCompile(`^(mini0|mini_gwbridge|mini_host|docker0|docker_gwbridge|br-[0-9a-f]{12})$`)

func interfaceNames() string {
	all, err := net.Interfaces()
	if err != nil {
		return "unknown"
	}
	var names []string
	for _, i := range all {
		names = append(names, i.Name)
	}
	return strings.Join(names, ", ")
}

// interfaceOf finds the interface that holds an address.
func interfaceOf(a netip.Addr) (link nl.Link, err error) {
	err = nl.With(func(c *nl.Conn) (err error) {
		link, err = c.LinkWith(a)
		return err
	})
	if errdefs.IsNotFound(err) {
		err = apierror.Invalid("no interface of this host has the address %s; its interfaces are %s", a, interfaceNames())
	}
	return link, err
}

// MTU returns the MTU, in bytes, of the interface that holds an address.
func MTU(a netip.Addr) (int, error) {
	i, err := interfaceOf(a)
	return i.MTU, err
}

// Host implements cluster.Addresses by this host's interfaces.
type Host struct{}

// Interface implements cluster.Addresses.
func (Host) Interface(a netip.Addr) (name string, ok bool) {
	i, err := interfaceOf(a)
	return i.Name, err == nil
}

// Address implements cluster.Addresses. It skips link-local addresses (RFC 3927, RFC 4291), which an interface has even
// without DHCP.
func (Host) Address(iface string, like netip.Addr) (netip.Addr, bool) {
	i, err := net.InterfaceByName(iface)
	if err != nil {
		return netip.Addr{}, false
	}
	addrs, err := i.Addrs()
	if err != nil {
		return netip.Addr{}, false
	}
	for _, x := range addrs {
		if p, err := netip.ParsePrefix(x.String()); err == nil && p.Addr().Unmap().Is4() == like.Is4() && !p.Addr().IsLinkLocalUnicast() {
			return p.Addr().Unmap(), true
		}
	}
	return netip.Addr{}, false
}
