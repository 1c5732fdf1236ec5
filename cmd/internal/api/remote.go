package api

// NodeHeader names the node in the response of endpoint.ClusterDial.
const NodeHeader = "Minictl-Node"

// Caller is who sends requests from another host.
type Caller struct {
	Node string // its name, which the cluster's TLS vouches for
	User string // its client, as that host says
}
