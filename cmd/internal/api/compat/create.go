package compat

import (
	"cmp"
	"math"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// CreateBody is a request to create a container, with the forms that moby's types have dropped.
type CreateBody struct {
	container.CreateRequest
	MacAddress   network.HardwareAddr
	ExposedPorts map[network.PortRange]struct{}
	HostConfig   struct {
		container.HostConfig
		KernelMemory, KernelMemoryTCP int64
	}
}

// Warnings names the settings that Request leaves out.
func (b *CreateBody) Warnings() []string {
	if b.HostConfig.KernelMemory <= 0 && b.HostConfig.KernelMemoryTCP <= 0 {
		return nil
	}
	return []string{"KernelMemory and KernelMemoryTCP are ignored, because Linux has deprecated these limits: use --memory"}
}

// Request converts the body to the current form, with no nil parts.
func (b *CreateBody) Request() (req container.CreateRequest, err error) {
	req = b.CreateRequest
	if req.Config == nil {
		return req, apierror.Invalid("config cannot be empty in order to create a container")
	}

	req.HostConfig = &b.HostConfig.HostConfig
	req.NetworkingConfig = cmp.Or(req.NetworkingConfig, &network.NetworkingConfig{})
	if req.NetworkingConfig.EndpointsConfig == nil {
		req.NetworkingConfig.EndpointsConfig = map[string]*network.EndpointSettings{}
	}

	if req.ExposedPorts, err = expandPortRanges(b.ExposedPorts); err != nil {
		return req, err
	}
	return req, moveMAC(b.MacAddress, req.HostConfig.NetworkMode, req.NetworkingConfig.EndpointsConfig)
}

// maxExposed is every port of TCP, UDP and SCTP. It bounds the work that a small request can cause.
const maxExposed = 3 * (math.MaxUint16 + 1)

// expandPortRanges expands port ranges, which moby's current types no longer accept.
func expandPortRanges(ranges map[network.PortRange]struct{}) (network.PortSet, error) {
	if ranges == nil {
		return nil, nil
	}

	ports := network.PortSet{}
	count := 0
	for r := range ranges {
		if !r.IsValid() {
			return nil, apierror.Invalid("invalid ExposedPorts: a port is empty")
		}
		for p := range r.All() {
			count++
			if count > maxExposed {
				return nil, apierror.Invalid("invalid ExposedPorts: more than %d ports", maxExposed)
			}
			ports[p] = struct{}{}
		}
	}
	return ports, nil
}

// moveMAC puts a container-wide MAC address on the only endpoint, or on the network mode's, unless that has one of its own.
func moveMAC(mac network.HardwareAddr, mode container.NetworkMode, endpoints map[string]*network.EndpointSettings) error {
	if len(mac) == 0 {
		return nil
	}

	mode = cmp.Or(mode, network.NetworkDefault)
	if len(endpoints) == 0 {
		endpoints[string(mode)] = nil
	}

	isBridge := func(m container.NetworkMode) bool { return m == network.NetworkDefault || m == network.NetworkBridge }
	for key, set := range endpoints {
		name := container.NetworkMode(key)
		matchesMode := name == mode || (isBridge(name) && isBridge(mode))
		if len(endpoints) == 1 || matchesMode {
			endpoints[key] = cmp.Or(set, &network.EndpointSettings{})
			if len(endpoints[key].MacAddress) == 0 {
				endpoints[key].MacAddress = mac
			}
			return nil
		}
	}
	return apierror.Invalid("cannot tell which network MacAddress is for: set it on an entry of EndpointsConfig")
}
