package wireguard

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
)

// isTunnel reports whether a link is of the kind that the kernel's WireGuard or wireguard-go uses.
func isTunnel(l nl.Link) bool { return l.Kind == kindKernel || l.Kind == kindUserspace }

// removeStrays deletes the links that could bypass the WireGuard device, or hold its name or port, and counts them.
// Other links stay: some modules put a link into every namespace, which is down and cannot be deleted. in is a netlink
// connection to the network namespace that the device has to itself.
func removeStrays(in *nl.Conn) (n int, err error) {
	err = in.EachLink(func(l nl.Link) error {
		isDevice := l.Name == Name && isTunnel(l)
		isHarmless := l.Name != Name && !isTunnel(l) && !l.Up
		if l.Name == "lo" || isDevice || isHarmless {
			return nil
		}
		n++
		return in.Delete(l.Index)
	})
	return n, err
}

// sysctl is one of the namespace's settings.
type sysctl struct{ key, value string }

// sysctls lists the settings in the order of writing: a change of ip_forward resets others. A host that forwards
// between its peers sends packets back through the link that they came from, which must not cause ICMP redirects.
func sysctls(spec Spec) []sysctl {
	forward := strconv.Itoa(count(spec.Forward)) // "1" or "0"
	list := []sysctl{{"net/ipv4/ip_forward", forward}, {"net/ipv4/conf/" + Name + "/forwarding", forward}}
	for _, link := range []string{"all", Name} {
		list = append(list, sysctl{"net/ipv6/conf/" + link + "/disable_ipv6", "1"})
		for _, key := range []string{"send_redirects", "accept_redirects", "rp_filter"} {
			list = append(list, sysctl{"net/ipv4/conf/" + link + "/" + key, "0"})
		}
	}
	return list
}

// setLink gives the namespace its settings, and the link its MTU, addresses and routes.
func setLink(in *nl.Conn, link nl.Link, spec Spec) error {
	if link.MTU != spec.MTU {
		if err := in.SetMTU(link.Index, spec.MTU); err != nil {
			return err
		}
	}
	if err := in.Do(func() error { return setSysctls(spec) }); err != nil {
		return err
	}
	if err := in.SetAddresses(link.Index, spec.Addresses); err != nil {
		return err
	}

	if err := in.EachLink(func(l nl.Link) error {
		if l.Up || (l.Name != "lo" && l.Name != Name) {
			return nil
		}
		return in.SetUp(l.Index)
	}); err != nil {
		return err
	}

	if routed, err := isRouted(in, spec.Addresses); routed || err != nil {
		return err
	}

	// The kernel restores a deleted connected route only when the address is added again.
	if err := in.SetAddresses(link.Index, nil); err != nil {
		return err
	}
	return in.SetAddresses(link.Index, spec.Addresses)
}

func setSysctls(spec Spec) error {
	for _, s := range sysctls(spec) {
		err := nl.SetSysctl(s.key, s.value)
		if errdefs.IsNotFound(err) && strings.HasPrefix(s.key, "net/ipv6/") {
			continue // a kernel without IPv6
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isRouted reports whether the addresses have their connected routes.
func isRouted(in *nl.Conn, addresses []netip.Prefix) (bool, error) {
	routes, err := in.Routes(nil)
	lost := func(p netip.Prefix) bool { return !p.IsSingleIP() && !slices.Contains(routes, p.Masked()) }
	return !slices.ContainsFunc(addresses, lost), err
}

// linkDrift counts the differences that setLink would correct. It ignores read errors, which setLink reports.
func linkDrift(in *nl.Conn, link nl.Link, spec Spec) int {
	addresses, _ := in.Addresses(link.Index)
	addressed := len(addresses) == len(spec.Addresses) && len(without(spec.Addresses, addresses)) == 0
	routed, _ := isRouted(in, spec.Addresses)
	n := count(link.MTU != spec.MTU, !link.Up || !addressed || !routed)

	_ = in.Do(func() error {
		n += count(slices.ContainsFunc(sysctls(spec), func(s sysctl) bool {
			value, err := nl.Sysctl(s.key)
			return err == nil && value != s.value
		}))
		return nil
	})
	return n
}
