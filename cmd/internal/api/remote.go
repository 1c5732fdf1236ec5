package api

// DialPath is the route that upgrades a connection to one with the API of the node in its query parameter "node". What follows
// is framed as package chunked says.
//
// It is not below /nodes, which the filters that people put in front of docker's socket often let through.
const DialPath = "/cluster/dial"

// NodeHeader names the node in the answer to DialPath.
const NodeHeader = "Minictl-Node"

// Caller is who sends requests from another host.
type Caller struct {
	Node string // its name, which the cluster's TLS vouches for
	User string // its client, as that host says
}
