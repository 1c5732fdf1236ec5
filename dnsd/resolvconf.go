package dnsd

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Address is where containers find this resolver.
const Address = "127.0.0.11"

// ResolvedPath is the file in which systemd-resolved writes the servers that it asks itself. /etc/resolv.conf names its
// stub alone, on a loopback address of the host's.
const ResolvedPath = "/run/systemd/resolve/resolv.conf"

// ResolvOptions are where a container's resolver settings come from.
type ResolvOptions struct {
	HostPath string // of the host's file, for the comment; "" means /etc/resolv.conf
	Host     []byte // what is in it
	Resolved []byte // what is in ResolvedPath; heeded where Host names systemd-resolved's stub alone
	Embedded bool   // the container asks this resolver; else, as on the default bridge, the servers themselves
	IPv6     bool   // the container reaches servers by IPv6
	// What the user gave (--dns, --dns-search, --dns-option); each replaces the host's.
	Servers []netip.Addr
	Search  []string
	Options []string
}

// ParseResolvConf reads resolv.conf(5). Lines it does not understand are passed over, as the C library does. A later
// search or domain line replaces an earlier one; options add up.
func ParseResolvConf(b []byte) (servers []netip.AddrPort, search, options []string) {
	for line := range bytes.Lines(b) {
		if i := bytes.IndexAny(line, "#;"); i >= 0 {
			line = line[:i]
		}

		f := strings.Fields(string(line))
		if len(f) < 2 {
			continue
		}

		switch f[0] {
		case "nameserver":
			if a, err := netip.ParseAddr(f[1]); err == nil {
				servers = append(servers, netip.AddrPortFrom(a, 53))
			}
		case "search":
			if search = f[1:]; slices.Equal(search, []string{"."}) {
				search = nil // as systemd-resolved says that there is none; musl fails over it
			}
		case "domain":
			search = f[1:2]
		case "options":
			options = append(options, f[1:]...)
		}
	}
	return servers, search, options
}

// Upstreams gives the servers that names of no network are forwarded to. The host's own loopback servers are among them:
// they are asked from the host. systemd-resolved's stub knows which server is for which domain, and is asked first; it
// refuses names without a dot, which the servers behind it may know.
func (o ResolvOptions) Upstreams() []netip.AddrPort {
	servers, _, _ := o.effective()
	if len(o.Servers) == 0 && o.stubAlone() {
		behind, _, _ := ParseResolvConf(o.Resolved)
		servers = append(servers, behind...)
	}
	return servers
}

// stubAlone reports whether the host's file names systemd-resolved's stub and no other server.
func (o ResolvOptions) stubAlone() bool {
	servers, _, _ := ParseResolvConf(o.Host)
	other := func(up netip.AddrPort) bool {
		return !slices.Contains([]string{"127.0.0.53", "127.0.0.54"}, up.Addr().String())
	}
	return len(servers) > 0 && !slices.ContainsFunc(servers, other)
}

// Reachable reports whether a container reaches a server by itself. One that does not needs this resolver, which asks the
// host's from the host. A host without any server is no reason: there is nobody to ask.
func (o ResolvOptions) Reachable() bool {
	o = o.behindStub()
	servers, _, _ := o.effective()
	return len(servers) == 0 || len(o.reached(servers)) > 0
}

// behindStub takes the servers behind systemd-resolved's stub for the host's.
func (o ResolvOptions) behindStub() ResolvOptions {
	if servers, _, _ := ParseResolvConf(o.Resolved); len(servers) > 0 && o.stubAlone() {
		o.HostPath, o.Host = ResolvedPath, o.Resolved
	}
	return o
}

// reached leaves out the host's servers that a container cannot reach: on the host's loopback, on a link of the host's, and
// by IPv6 if it has none. The C library asks the first three alone. What the user chose is the user's.
func (o ResolvOptions) reached(servers []netip.AddrPort) []netip.AddrPort {
	if len(o.Servers) > 0 {
		return servers
	}
	return slices.DeleteFunc(slices.Clone(servers), func(up netip.AddrPort) bool {
		a := up.Addr().Unmap()
		return a.IsLoopback() || a.IsLinkLocalUnicast() || a.Is6() && !o.IPv6
	})
}

// Ndots gives the ndots option that the user asked for; -1 when there is none.
func (o ResolvOptions) Ndots() int { return ndots(o.Options) }

// effective is the host's file with the user's settings in place of what they replace.
func (o ResolvOptions) effective() (servers []netip.AddrPort, search, options []string) {
	servers, search, options = ParseResolvConf(o.Host)
	if len(o.Servers) > 0 {
		servers = nil
		for _, a := range o.Servers {
			servers = append(servers, netip.AddrPortFrom(a, 53))
		}
	}

	if len(o.Search) > 0 {
		// A single dot is how a user says "none".
		if search = o.Search; slices.Equal(search, []string{"."}) {
			search = nil
		}
	}
	if len(o.Options) > 0 {
		options = o.Options
	}
	return servers, search, options
}

// ResolvConf writes a container's /etc/resolv.conf, in docker's form.
func ResolvConf(o ResolvOptions) []byte {
	if o.Embedded {
		return embeddedConf(o)
	}
	return directConf(o)
}

// embeddedConf leads to this resolver. ndots is 0 unless the user asks for another, so that a name is asked as it is before
// the search list is tried. The host's own does not count: its search list would lead a container's name to the machine
// of that name outside.
func embeddedConf(o ResolvOptions) []byte {
	servers, search, options := o.effective()
	from := "override"
	if o.Ndots() < 0 {
		from = "internal"
		options = append(slices.DeleteFunc(slices.Clone(options), isNdots), "ndots:0")
	}

	b := head()
	fmt.Fprintf(b, "nameserver %s\n", Address)
	writeLists(b, search, options)
	fmt.Fprintf(b, "\n# Based on host file: '%s' (internal resolver)\n", o.hostPath())

	if len(servers) == 0 {
		b.WriteString("# NO EXTERNAL NAMESERVERS DEFINED\n")
	} else {
		fmt.Fprintf(b, "# ExtServers: [%s]\n", strings.Join(o.external(servers), " "))
	}

	fmt.Fprintf(b, "# Overrides: [%s]\n", strings.Join(o.overrides(), " "))
	fmt.Fprintf(b, "# Option ndots from: %s\n", from)
	return b.Bytes()
}

// directConf is the host's file with the servers that the container reaches. Where it reaches none of them, this resolver
// asks them for it.
func directConf(o ResolvOptions) []byte {
	o = o.behindStub()
	servers, search, options := o.effective()
	b := head()
	var from string
	switch reached := o.reached(servers); {
	case len(reached) > 0:
		for _, up := range reached {
			fmt.Fprintf(b, "nameserver %s\n", up.Addr())
		}
	case len(servers) > 0:
		fmt.Fprintf(b, "nameserver %s\n", Address)
		from = fmt.Sprintf("# ExtServers: [%s]\n", strings.Join(o.external(servers), " "))
	default:
		b.WriteString("nameserver 8.8.8.8\nnameserver 8.8.4.4\n")
		from = "# Used default nameservers.\n"
	}

	writeLists(b, search, options)
	fmt.Fprintf(b, "\n# Based on host file: '%s' (legacy)\n%s", o.hostPath(), from)
	fmt.Fprintf(b, "# Overrides: [%s]\n", strings.Join(o.overrides(), " "))
	return b.Bytes()
}

func head() *bytes.Buffer {
	return bytes.NewBufferString("# Generated by minictl.\n" +
		"# This file can be edited; minictl will not make further changes once it\n# has been modified.\n\n")
}

func writeLists(b *bytes.Buffer, search, options []string) {
	if len(search) > 0 {
		fmt.Fprintf(b, "search %s\n", strings.Join(search, " "))
	}
	if len(options) > 0 {
		fmt.Fprintf(b, "options %s\n", strings.Join(options, " "))
	}
}

// external marks the servers that came from the host's file, as docker does.
func (o ResolvOptions) external(servers []netip.AddrPort) []string {
	var out []string
	for _, up := range servers {
		if len(o.Servers) > 0 {
			out = append(out, up.Addr().String())
		} else {
			out = append(out, "host("+up.Addr().String()+")")
		}
	}
	return out
}

func (o ResolvOptions) overrides() []string {
	var out []string
	for _, part := range []struct {
		name string
		set  bool
	}{{"nameservers", len(o.Servers) > 0}, {"search", len(o.Search) > 0}, {"options", len(o.Options) > 0}} {
		if part.set {
			out = append(out, part.name)
		}
	}
	return out
}

func (o ResolvOptions) hostPath() string {
	if o.HostPath == "" {
		return "/etc/resolv.conf"
	}
	return o.HostPath
}

func isNdots(option string) bool { return strings.HasPrefix(option, "ndots:") }

// ndots finds the last ndots option; -1 when there is none that is a number.
func ndots(options []string) int {
	n := -1
	for _, o := range options {
		if v, ok := strings.CutPrefix(o, "ndots:"); ok {
			if i, err := strconv.Atoi(v); err == nil && i >= 0 {
				n = i
			}
		}
	}
	return n
}
