package api

import (
	"net/netip"
	"strconv"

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
	// Hubs are the only stacks that the other stacks reach on the network, if there are any.
	Hubs Hubs `json:"Hubs,omitempty"`
}

// NetworkUpdateRequest is the body of POST /networks/{id}/update.
type NetworkUpdateRequest struct {
	// Workers says whether workers may attach containers other than tasks.
	Workers *bool `json:"Workers,omitempty"`
	// OneInterface sets LabelOneInterface, which applies to a container from its next start.
	OneInterface *bool `json:"OneInterface,omitempty"`
	// AddHubs and RemoveHubs name stacks.
	AddHubs    []string `json:"AddHubs,omitempty"`
	RemoveHubs []string `json:"RemoveHubs,omitempty"`
}

// ChangesHubs reports whether the request adds or removes a hub.
func (r NetworkUpdateRequest) ChangesHubs() bool { return len(r.AddHubs)+len(r.RemoveHubs) > 0 }

// NetworkUpdateResponse is the answer to a NetworkUpdateRequest.
type NetworkUpdateResponse struct {
	// CutOff lists the workers' containers that have lost the network, as "NAME on HOST".
	CutOff []string `json:"CutOff,omitempty"`
	// Hubs are the network's hubs after the update.
	Hubs Hubs `json:"Hubs,omitempty"`
	// Down names the hosts that could not be told of a change of the hubs. They apply it when their daemons are back.
	Down []string `json:"Down,omitempty"`
}

// LabelWorkers, if false, closes an overlay to the containers that workers start by themselves. Tasks may still use it there.
// A stack's overlay gets it when it is created.
const LabelWorkers = "io.minictl.workers"

// ClosedToWorkers reports whether a network with this driver and these labels refuses the containers that workers
// start by themselves.
func ClosedToWorkers(driver string, labels map[string]string) bool {
	open, err := strconv.ParseBool(labels[LabelWorkers])
	return err == nil && !open && driver == "overlay"
}

// LabelOneInterface, if true, gives the containers on an overlay no second interface for the outside. Their default route and
// their published ports are then on an overlay's interface, as they are on a bridge's.
const LabelOneInterface = "io.minictl.one-interface"

// HasOneInterface reports whether a network with this driver and these labels has LabelOneInterface in effect.
func HasOneInterface(driver string, labels map[string]string) bool {
	on, _ := strconv.ParseBool(labels[LabelOneInterface]) // an invalid value is refused when the network is created
	return on && driver == "overlay"
}

// The interfaces to and from which a host forwards packets, by their default names. Another firewall must let those pass.
const (
	BridgeLink  = "mini0" // not docker0, so that both engines can run on one host
	GatewayLink = "mini_gwbridge"
	IngressLink = "mc-ingress"
)
