package plan

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

// A proxy's port answers even if the proxy reaches none of its sites. So a move also checks each site that it can learn the name of.

var (
	traefikHosts = regexp.MustCompile(`\bHost\(([^)]*)\)`)
	siteName     = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)
)

// checksOf returns the ports and sites that some containers may answer on.
func checksOf(containers []docker.Container) (checks []adoption.Check) {
	var sites []string
	var entrances []adoption.Check
	for _, c := range containers {
		if c.Runs {
			checks = append(checks, portsOf(c)...)
			entrances = append(entrances, webPortsOf(c)...)
			sites = append(sites, sitesOf(c)...)
		}
	}
	if len(entrances) == 0 { // the proxy may be in the host's network
		entrances = []adoption.Check{{Address: "127.0.0.1:80"}, {Address: "127.0.0.1:443", TLS: true}}
	}

	for _, site := range sortedUnique(sites) {
		for _, entrance := range entrances {
			entrance.Site = site
			checks = append(checks, entrance)
		}
	}
	slices.SortFunc(checks, func(a, b adoption.Check) int {
		return cmp.Or(cmp.Compare(a.Site, b.Site), cmp.Compare(a.Address, b.Address))
	})
	return slices.Compact(checks)
}

// portsOf returns a container's TCP ports that have a fixed number on the host.
func portsOf(c docker.Container) (checks []adoption.Check) {
	for target, bindings := range c.Details.HostConfig.PortBindings {
		for _, b := range bindings {
			port, err := strconv.ParseUint(b.HostPort, 10, 16)
			if err != nil || port == 0 || target.Proto() != network.TCP {
				continue
			}
			address := b.HostIP
			if !address.IsValid() || address.IsUnspecified() {
				address = netip.MustParseAddr("127.0.0.1")
			}
			checks = append(checks, adoption.Check{Address: netip.AddrPortFrom(address, uint16(port)).String()})
		}
	}
	return checks
}

// webPortsOf returns those of a container's ports that are 80 or 443 on the host.
func webPortsOf(c docker.Container) (checks []adoption.Check) {
	for _, check := range portsOf(c) {
		check.TLS = strings.HasSuffix(check.Address, ":443")
		if check.TLS || strings.HasSuffix(check.Address, ":80") {
			checks = append(checks, check)
		}
	}
	return checks
}

// sitesOf returns the host names that a container asks of Traefik, caddy-docker-proxy or nginx-proxy.
func sitesOf(c docker.Container) []string {
	var lists []string
	for key, value := range c.Details.Config.Labels {
		if key == "caddy" || (strings.HasPrefix(key, "caddy_") && !strings.Contains(key, ".")) {
			lists = append(lists, strings.NewReplacer("http://", "", "https://", "").Replace(value))
		}
		if strings.HasPrefix(key, "traefik.http.routers.") {
			for _, match := range traefikHosts.FindAllStringSubmatch(value, -1) {
				lists = append(lists, match[1])
			}
		}
	}
	for _, variable := range c.Details.Config.Env {
		if list, isHosts := strings.CutPrefix(variable, "VIRTUAL_HOST="); isHosts {
			lists = append(lists, list)
		}
	}

	names := strings.FieldsFunc(strings.Join(lists, ","), func(r rune) bool { return strings.ContainsRune(", `\"", r) })
	return slices.DeleteFunc(names, func(name string) bool { return !siteName.MatchString(name) })
}
