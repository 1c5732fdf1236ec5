package discovery

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// hostGatewayName stands for the host's own address in --add-host.
const hostGatewayName = "host-gateway"

// hostsFile returns the content of a container's /etc/hosts.
func (nm *Names) hostsFile(spec *container.Spec, endpoints []state.Endpoint) ([]byte, error) {
	var w bytes.Buffer
	if spec.HostConfig.NetworkMode.IsHost() && len(spec.HostConfig.ExtraHosts) == 0 {
		b, err := os.ReadFile("/etc/hosts")
		if err == nil {
			return b, nil
		}
	}

	w.WriteString("127.0.0.1\tlocalhost\n")
	if !withoutIPv6(spec) {
		w.WriteString("::1\tlocalhost ip6-localhost " +
			"ip6-loopback\nfe00::\tip6-localnet\nff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n")
	}

	for _, h := range spec.HostConfig.ExtraHosts {
		name, ip, ok := strings.Cut(h, ":")
		if !ok {
			return nil, apierror.Invalid("bad format for add-host: %q", h)
		}

		if ip == hostGatewayName {
			gateways, err := nm.hostGateways(endpoints)
			if err != nil {
				return nil, err
			}
			for _, gw := range gateways {
				w.WriteString(extraHost(gw, name))
			}
			continue
		} else if _, err := netip.ParseAddr(ip); err != nil {
			return nil, apierror.Invalid("invalid IP address in add-host: %q", ip)
		}
		fmt.Fprintf(&w, "%s\t%s\n", ip, name)
	}

	for _, l := range nm.bridgeLinks(spec) {
		for _, line := range l.hostsLines() {
			w.WriteString(line)
		}
	}

	for _, ep := range endpoints {
		w.WriteString(hostsLines(spec, ep))
	}
	return w.Bytes(), nil
}

// withoutIPv6 reports whether the container has IPv6 disabled, on loopback too.
func withoutIPv6(spec *container.Spec) bool {
	for _, of := range []string{"all", "lo"} {
		if spec.HostConfig.Sysctls["net.ipv6.conf."+of+".disable_ipv6"] == "1" {
			return true
		}
	}
	return false
}

// extraHost returns one line of /etc/hosts.
func extraHost(ip netip.Addr, name string) string { return fmt.Sprintf("%s\t%s\n", ip, name) }

// hostsLines returns an endpoint's lines of /etc/hosts. An endpoint on the gateway bridge has none.
func hostsLines(spec *container.Spec, ep state.Endpoint) string {
	if ep.IsImplicit() {
		return ""
	}
	names := spec.Hostname()
	if d := spec.Config.Domainname; d != "" {
		names = spec.Hostname() + "." + d + " " + names
	}
	var lines string
	for _, p := range ep.InboundAddresses() {
		lines += fmt.Sprintf("%s\t%s\n", p.Addr(), names)
	}
	return lines
}

// hostGateways returns the addresses that host-gateway resolves to in a container, IPv4 first: the gateways of the
// bridges and overlays that provide its default routes, or else the default bridge's gateway.
func (nm *Names) hostGateways(endpoints []state.Endpoint) ([]netip.Addr, error) {
	var out []netip.Addr
	for _, ep := range endpoints {
		if ep.Driver == netdriver.TypeBridge || ep.Driver == netdriver.TypeOverlay {
			out = append(out, ep.ForDriver().Gateways()...)
		}
	}
	if len(out) > 0 {
		slices.SortFunc(out, netip.Addr.Compare)
		return out, nil
	}

	gateway, err := nm.cfg.Networks.DefaultGateway()
	return []netip.Addr{gateway}, err
}

// BuildHosts resolves host-gateway in a build's --add-host entries: a builder does not know this host's networks.
func (nm *Names) BuildHosts(entries []string) ([]string, error) {
	d := nm.cfg.Defaults()
	if !slices.ContainsFunc(entries, func(h string) bool { return strings.HasSuffix(h, ":"+hostGatewayName) }) {
		return entries, nil
	}

	if len(d.HostGateway) == 0 {
		gateway, err := nm.cfg.Networks.DefaultGateway()
		if err != nil {
			return nil, err
		}
		d.HostGateway = []netip.Addr{gateway}
	}
	return d.Hosts(entries), nil
}
