package api

// ClusterRejoinRequest is the body of POST /cluster/rejoin, and of POST /cluster/rejoin/plan, which changes nothing.
// A partition is a group of hosts that went on separately. To rejoin is to abandon this host's partition for the other.
type ClusterRejoinRequest struct {
	// Remote is the name or ID of a manager in the other partition, and optional if there is only one. With Token it is an address.
	Remote string `json:"Remote,omitempty"`
	// Token is a join token, for a host that the cluster does not list or that knows none of its managers.
	Token string `json:"Token,omitempty"`
}

// ClusterRejoinPlan is the response of POST /cluster/rejoin/plan.
type ClusterRejoinPlan struct {
	Manager  string           `json:"Manager"`  // the name of the manager that was asked
	NodeRole NodeRole         `json:"NodeRole"` // the role that this host will have
	Stops    []StoppedReplica `json:"Stops"`
	Summary  []string         `json:"Summary"` // all consequences, as lines of text
}

// StoppedReplica is a replica that a rejoin removes.
type StoppedReplica struct {
	Name    string      `json:"Name"` // of its container
	Service string      `json:"Service"`
	Host    string      `json:"Host"`
	Fate    ReplicaFate `json:"Fate"`
}

// ReplicaFate says what happens to the service of a StoppedReplica.
type ReplicaFate string

// The values of ReplicaFate.
const (
	ReplicaReplaced ReplicaFate = "replaced" // the cluster runs its own version of the service
	ReplicaCarried  ReplicaFate = "carried"  // the service is carried over, and gets new replicas
	ReplicaDropped  ReplicaFate = "dropped"  // the cluster lacks the service
)

// DroppedService is a service that a worker ran until it rejoined a cluster which lacks it. DELETE /cluster/rejoin/dropped makes
// the worker forget them all.
type DroppedService struct {
	Name    string   `json:"Name"`
	Image   string   `json:"Image"`
	Volumes []string `json:"Volumes,omitempty"`
}

// ClusterAdvertiseRequest is the body of POST /cluster/advertise. The addresses are as in ClusterInitRequest.
type ClusterAdvertiseRequest struct {
	AdvertiseAddr string `json:"AdvertiseAddr"`
	ListenAddr    string `json:"ListenAddr,omitempty"`
	DataPathAddr  string `json:"DataPathAddr,omitempty"`
}

// ClusterAdvertiseResponse is the response of POST /cluster/advertise.
type ClusterAdvertiseResponse struct {
	NodeName string   `json:"NodeName"`
	Addr     string   `json:"Addr"`
	Notice   string   `json:"Notice,omitempty"`  // a sentence about addresses behind NAT
	DialOut  []string `json:"DialOut,omitempty"` // the hosts that must be told, since no other manager can be dialled
}
