package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

// The client library rejects a whole list for one address that it cannot parse, and engines do report such addresses. So the lists are
// read here, without the fields that adopt does not need.

// listedContainer is the part of container.Summary that says what a container belongs to, and what it shares with others.
type listedContainer struct {
	ID              string `json:"Id"`
	Names           []string
	Labels          map[string]string
	State           container.ContainerState
	Mounts          []container.MountPoint
	NetworkSettings struct{ Networks map[string]struct{} }
}

// outline returns what is known of a container that cannot be inspected.
func (c listedContainer) outline() container.InspectResponse {
	details := container.InspectResponse{
		ID:              c.ID,
		Name:            c.ID,
		State:           &container.State{Running: c.State == container.StateRunning || c.State == container.StatePaused},
		Config:          &container.Config{Labels: c.Labels},
		HostConfig:      &container.HostConfig{},
		Mounts:          c.Mounts,
		NetworkSettings: &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{}},
	}
	for _, name := range c.Names {
		if strings.Count(name, "/") == 1 { // the others are links
			details.Name = name
		}
	}
	for name := range c.NetworkSettings.Networks {
		details.NetworkSettings.Networks[name] = &network.EndpointSettings{}
	}
	return details
}

// listContainers returns the containers that run, or all.
func (e *Engine) listContainers(ctx context.Context, all bool) ([]listedContainer, error) {
	list, err := getList[listedContainer](ctx, e, fmt.Sprintf("/containers/json?all=%t", all))
	return list, wrap("list Docker's containers", err)
}

// listedNetwork is a network.Summary whose addresses are still text.
type listedNetwork struct {
	network.Summary
	IPAM struct{ Config []listedSubnet }
}

type listedSubnet struct{ Subnet, IPRange, Gateway string }

// listNetworks returns the networks, by name.
func (e *Engine) listNetworks(ctx context.Context) (map[string]network.Summary, error) {
	list, err := getList[listedNetwork](ctx, e, "/networks")
	networks := map[string]network.Summary{}
	for _, listed := range list {
		n := listed.Summary
		for _, subnet := range listed.IPAM.Config {
			n.IPAM.Config = append(n.IPAM.Config, subnet.parse())
		}
		networks[n.Name] = n
	}
	return networks, wrap("list Docker's networks", err)
}

// parse leaves an address that is not set invalid. Up to version 28, Docker adds a prefix length to an IPv6 gateway that it has chosen.
func (s listedSubnet) parse() (config network.IPAMConfig) {
	gateway, _, _ := strings.Cut(s.Gateway, "/")
	config.Gateway, _ = netip.ParseAddr(gateway)
	config.Subnet, _ = netip.ParsePrefix(s.Subnet)
	config.IPRange, _ = netip.ParsePrefix(s.IPRange)
	return config
}

// getList asks for a list in the engine's own version of the API.
func getList[T any](ctx context.Context, e *Engine, path string) (list []T, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker"+path, nil)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return e.client.Dialer()(ctx) },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 1024))
		return nil, fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(text)))
	}
	err = json.NewDecoder(response.Body).Decode(&list)
	return list, err
}
