package endpoints

import (
	"cmp"
	"slices"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/runtime/container"
)

// optionIfname is docker's endpoint option for the name of the interface.
const optionIfname = "com.docker.network.endpoint.ifname"

// InferMode changes an unset or default network mode to "none" if the request has an endpoint on the network "none".
// That network exists only as a mode.
func InferMode(h *mobycontainer.HostConfig, nc *network.NetworkingConfig) {
	if nc == nil || h.NetworkMode != "" && !h.NetworkMode.IsDefault() {
		return
	}
	if _, ok := nc.EndpointsConfig[network.NetworkNone]; ok {
		h.NetworkMode = network.NetworkNone
	}
}

// SetNetworks validates the requested endpoints and stores them in the spec. The network mode adds its network only if
// no endpoint is requested; otherwise a container on an internal network would get outside access. Docker's API does
// not order endpoints, so the mode's network comes first, then the networks listed in order, then the rest by name.
func SetNetworks(s *container.Spec, nc *network.NetworkingConfig, order []string) error {
	mode := s.HostConfig.NetworkMode
	if mode.IsContainer() || mode.IsHost() || mode.IsNone() {
		if nc != nil {
			for key := range nc.EndpointsConfig {
				if key != string(mode) && key != network.NetworkDefault {
					return apierror.Invalid("conflicting options: a container on network %q cannot join %q as well", mode, key)
				}
			}
		}
		if mode.IsContainer() && len(s.HostConfig.PortBindings) > 0 {
			return apierror.Invalid("conflicting options: port publishing and the container type network mode")
		}
		return nil
	}

	s.Networks = map[string]*network.EndpointSettings{}
	if nc != nil {
		for key, set := range nc.EndpointsConfig {
			if key == network.NetworkDefault {
				key = network.NetworkBridge
			}
			if set == nil {
				set = &network.EndpointSettings{}
			}
			s.Networks[key] = set
		}
	}

	if len(s.Networks) == 0 {
		s.Networks[string(mode)] = &network.EndpointSettings{}
	}

	for key, set := range s.Networks {
		if err := checkEndpointSettings(key, set); err != nil {
			return err
		}
		s.NetworkOrder = append(s.NetworkOrder, key)
	}

	order = append([]string{string(mode)}, order...)
	place := func(key string) int {
		if i := slices.Index(order, key); i >= 0 {
			return i
		}
		return len(order)
	}
	slices.SortFunc(s.NetworkOrder, func(a, b string) int { return cmp.Or(cmp.Compare(place(a), place(b)), strings.Compare(a, b)) })
	return nil
}

func checkEndpointSettings(key string, s *network.EndpointSettings) error {
	predefined := key == network.NetworkBridge
	if ip := s.IPAMConfig; ip != nil {
		if predefined && (ip.IPv4Address.IsValid() || ip.IPv6Address.IsValid()) {
			return apierror.Invalid("user-specified IP address is supported on user-defined networks only")
		}
		if ip.IPv4Address.IsValid() && !ip.IPv4Address.Is4() {
			return apierror.Invalid("invalid IPv4 address: %s", ip.IPv4Address)
		}
		if ip.IPv6Address.IsValid() && (!ip.IPv6Address.Is6() || ip.IPv6Address.Is4In6()) {
			return apierror.Invalid("invalid IPv6 address: %s", ip.IPv6Address)
		}
		for _, a := range ip.LinkLocalIPs {
			if !a.IsLinkLocalUnicast() || a.Is4In6() {
				return apierror.Invalid("invalid link-local IP address %s: it must be one of 169.254.0.0/16 or fe80::/10", a)
			}
		}
	}

	if predefined && len(s.Aliases) > 0 {
		return apierror.Invalid("network-scoped aliases are only supported for user-defined networks")
	}
	if predefined && len(s.Links) > 0 {
		return apierror.Invalid("links are only supported for user-defined networks")
	}

	for _, l := range s.Links {
		if _, _, err := discovery.ParseLink(l); err != nil {
			return err
		}
	}
	return checkDriverOpts(s.DriverOpts)
}

// checkDriverOpts validates the options that minictl knows. As in docker, others are passed on or ignored.
func checkDriverOpts(o map[string]string) error {
	if name, ok := o[optionIfname]; ok {
		if err := checkInterfaceName(name); err != nil {
			return err
		}
	}
	if s, ok := o[networks.OptionSysctls]; ok {
		if _, _, err := networks.ParseSysctls(s); err != nil {
			return err
		}
	}
	return nil
}

// maxInterface is the longest name of an interface, in bytes (IFNAMSIZ less the zero).
const maxInterface = 15

func checkInterfaceName(s string) error {
	if s == "" || len(s) > maxInterface || s == "." || s == ".." || s == "lo" || strings.ContainsAny(s, "/: \t\r\n%") {
		return apierror.Invalid("invalid %s %q: it must be an interface name of at most %d characters without slash, colon and space",
			optionIfname, s, maxInterface)
	}
	return nil
}
