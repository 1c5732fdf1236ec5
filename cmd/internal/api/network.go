package api

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"
)

// NetworkInspect extends docker's inspect response with minictl's own fields.
type NetworkInspect struct {
	network.Inspect
	// Reserves maps host names to the addresses that each host may allocate while there is no leader.
	Reserves map[string][]netip.Addr `json:"Reserves,omitempty"`
	// MTU is the current MTU of the network's endpoints, or 0 if unknown.
	MTU int `json:"MTU,omitempty"`
	// VNI is an overlay's VXLAN identifier (RFC 7348).
	VNI uint32 `json:"VNI,omitempty"`
}
