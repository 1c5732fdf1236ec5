package api

// What join, info and doctor say when a network that minictl has made overlaps a host's LAN.
const (
	OffIngress  = "services' ports reach only its own replicas there, and other hosts cannot forward to those"
	MoveIngress = "minictl network rm ingress" // the hosts make another, with a free subnet
	MoveEdge    = "The network gets another subnet when all routes are removed and added again."
)
