package api

// NodeHeader names the node in the response of endpoint.ClusterDial.
const NodeHeader = "Minictl-Node"

// Caller identifies the sender of requests that another host relays.
type Caller struct {
	Node string // the relaying host's name, which the cluster's TLS vouches for
	User string // the client, as the relaying host describes it
	// Target is the name of the host that serves the requests.
	Target string
}
