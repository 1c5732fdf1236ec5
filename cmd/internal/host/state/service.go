package state

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver"
)

// Service is a service as one of its containers answers for it. It is replaced, never changed in place.
type Service struct {
	ID       string           `json:"id"`
	Name     string           `json:"name"`
	Networks []ServiceNetwork `json:"networks,omitempty"`
	Ports    []ServicePort    `json:"ports,omitempty"`
}

// ServiceNetwork is how a service is reached on one of its networks.
type ServiceNetwork struct {
	ID    string   `json:"id"`
	Names []string `json:"names"` // the service's own, then its aliases
	// VIP and VIP6 are the service's addresses. Without them the names lead to the containers' own.
	VIP  netip.Addr `json:"vip,omitzero"`
	VIP6 netip.Addr `json:"vip6,omitzero"`
}

// On returns how the service is reached on a network; ok is false if it is not.
func (s *Service) On(networkID string) (n ServiceNetwork, ok bool) {
	if s == nil {
		return n, false
	}
	i := slices.IndexFunc(s.Networks, func(n ServiceNetwork) bool { return n.ID == networkID })
	if i < 0 {
		return n, false
	}
	return s.Networks[i], true
}

// ServicePort is a service's port that every host has.
type ServicePort struct {
	Proto     string           `json:"proto"` // tcp, udp or sctp
	Published uint16           `json:"published"`
	Target    uint16           `json:"target"`           // the container's
	Family    netdriver.Family `json:"family,omitempty"` // of its clients
}

// FamilyOf returns the IP family in which a service's port is open.
func FamilyOf(port api.ServicePort) netdriver.Family {
	switch {
	case !port.Wildcards.OpensIPv6():
		return netdriver.IPv4
	case !port.Wildcards.OpensIPv4():
		return netdriver.IPv6
	}
	return 0
}

// ServicePorts returns the ports of a service that every host has.
func ServicePorts(ports []api.ServicePort) []ServicePort {
	var out []ServicePort
	for _, p := range ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out = append(out, ServicePort{
				Proto:     strings.ToLower(cmp.Or(string(p.Protocol), "tcp")),
				Published: uint16(p.PublishedPort),
				Target:    uint16(p.TargetPort),
				Family:    FamilyOf(p),
			})
		}
	}
	return out
}

// TargetPort returns the container's port in docker's form.
func (p ServicePort) TargetPort() network.Port {
	port, _ := network.PortFrom(p.Target, network.IPProtocol(p.Proto)) // it fails only without a protocol
	return port
}

// OpensPorts reports whether the container serves a port that every host has.
func (s *Service) OpensPorts() bool { return s != nil && len(s.Ports) > 0 }

// NetworkIDs returns the networks on which the container serves. s may be nil.
func (s *Service) NetworkIDs() (ids []string) {
	if s != nil {
		for _, n := range s.Networks {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Record returns what other hosts must know of the service on a network, or nil if it is not served there.
func (s *Service) Record(networkID string) *cluster.Service {
	n, ok := s.On(networkID)
	if !ok {
		return nil
	}
	return &cluster.Service{ID: s.ID, Names: n.Names, VIP: n.VIP, VIP6: n.VIP6}
}
