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

// ResolvedPath is where systemd-resolved lists its upstream servers. On such hosts /etc/resolv.conf names only its
// loopback stub.
const ResolvedPath = "/run/systemd/resolve/resolv.conf"

// ResolvOptions holds the inputs of a container's resolver configuration.
type ResolvOptions struct {
	HostPath string // of the host's file, for the comment; "" means /etc/resolv.conf
	Host     []byte // the content of the host's file
	Resolved []byte // the content of ResolvedPath; used if Host names only the stub
	Embedded bool   // use this resolver; false on the default bridge, where containers ask the servers directly
	IPv6     bool   // the container has IPv6 connectivity
	// The user's --dns, --dns-search and --dns-option. Each replaces the host's setting.
	Servers []netip.Addr
	Search  []string
	Options []string
}

// ParseResolvConf parses resolv.conf(5), skipping unknown lines as the C library does. The last search or domain line
// wins, and options accumulate.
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
				search = nil // systemd-resolved's way to write "none", which breaks musl
			}
		case "domain":
			search = f[1:2]
		case "options":
			options = append(options, f[1:]...)
		}
	}
	return servers, search, options
}

// Upstreams returns the servers to forward to. They include the host's loopback servers, since queries are sent from
// the host. systemd-resolved's stub comes first because it routes by domain. Its upstreams follow because it refuses
// single-label names.
func (o ResolvOptions) Upstreams() []netip.AddrPort {
	servers, _, _ := o.effective()
	if len(o.Servers) == 0 && o.onlyStub() {
		behind, _, _ := ParseResolvConf(o.Resolved)
		servers = append(servers, behind...)
	}
	return servers
}

// onlyStub reports whether the host's file names systemd-resolved's stub and no other server.
func (o ResolvOptions) onlyStub() bool {
	servers, _, _ := ParseResolvConf(o.Host)
	other := func(up netip.AddrPort) bool {
		return !slices.Contains([]string{"127.0.0.53", "127.0.0.54"}, up.Addr().String())
	}
	return len(servers) > 0 && !slices.ContainsFunc(servers, other)
}

// Reachable reports whether the container can do without this resolver: either it reaches a server directly, or there
// is no server to forward to.
func (o ResolvOptions) Reachable() bool {
	o = o.behindStub()
	servers, _, _ := o.effective()
	return len(servers) == 0 || len(o.usable(servers)) > 0
}

// behindStub replaces systemd-resolved's stub by its upstream servers.
func (o ResolvOptions) behindStub() ResolvOptions {
	if servers, _, _ := ParseResolvConf(o.Resolved); len(servers) > 0 && o.onlyStub() {
		o.HostPath, o.Host = ResolvedPath, o.Resolved
	}
	return o
}

// usable filters out the host's servers that a container cannot reach: loopback, link-local and, without IPv6, IPv6
// addresses. They would waste the C library's three slots. User-specified servers are kept.
func (o ResolvOptions) usable(servers []netip.AddrPort) []netip.AddrPort {
	if len(o.Servers) > 0 {
		return servers
	}
	return slices.DeleteFunc(slices.Clone(servers), func(up netip.AddrPort) bool {
		a := up.Addr().Unmap()
		return a.IsLoopback() || a.IsLinkLocalUnicast() || a.Is6() && !o.IPv6
	})
}

// Ndots returns the user's ndots option, or -1.
func (o ResolvOptions) Ndots() int { return ndots(o.Options) }

// effective returns the host's settings with the user's overrides applied.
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

// ResolvConf returns the content of a container's /etc/resolv.conf, in docker's format.
func ResolvConf(o ResolvOptions) []byte {
	if o.Embedded {
		return embeddedConf(o)
	}
	return directConf(o)
}

// embeddedConf returns a file that names this resolver. Unless the user sets ndots it is 0, so that names are tried as
// given first. With the host's ndots, the search list could resolve a container's name to an outside machine.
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

// directConf returns a file that names the host's servers that the container can reach, or this resolver if it can
// reach none.
func directConf(o ResolvOptions) []byte {
	o = o.behindStub()
	servers, search, options := o.effective()
	b := head()
	var from string
	switch usable := o.usable(servers); {
	case len(usable) > 0:
		for _, up := range usable {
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

// external formats servers for the comment, marking those from the host's file as docker does.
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

// ndots returns the value of the last valid ndots option, or -1.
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
