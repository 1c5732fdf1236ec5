package cluster

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster/records"
)

// Default ports: control plane (TCP and UDP) and VXLAN (UDP, RFC 7348).
const (
	ControlPort  = 7946
	DataPathPort = 4789
)

// NodeID is a node's identity: 25 characters, a hash of its public key.
type NodeID string

// Node is a host's record in the cluster. Only that host changes it.
type Node struct {
	ID           NodeID         `json:"id"`
	Name         string         `json:"name"` // unique in the cluster
	Addr         netip.AddrPort `json:"addr,omitzero"`
	DataPath     netip.Addr     `json:"dataPath,omitzero"`     // outer address of its VXLAN packets
	DataPathPort uint16         `json:"dataPathPort,omitzero"` // UDP
	MTU          int            `json:"mtu,omitempty"`         // of the data path, bytes
	Version      string         `json:"version,omitempty"`
	Witness      bool           `json:"witness,omitempty"` // it votes, and runs no containers
	Joined       time.Time      `json:"joined,omitzero"`
	OS           string         `json:"os,omitempty"`
	Arch         string         `json:"arch,omitempty"`
	CPUs         int            `json:"cpus,omitempty"`
	Memory       int64          `json:"memory,omitempty"` // bytes
	// Routes are the prefixes that the host routes elsewhere, sorted. No network may use them.
	Routes []netip.Prefix `json:"routes,omitempty"`
}

// equal reports whether two records are the same.
func (n Node) equal(o Node) bool {
	routes := slices.Equal(n.Routes, o.Routes)
	n.Routes, o.Routes = nil, nil
	return routes && reflect.DeepEqual(n, o)
}

// Member is a node and its current status as seen from this host.
type Member struct {
	Node
	Alive     bool
	Voter     bool // false for a learner
	Leader    bool
	Endpoints int // on global networks
}

// NameOf returns the name of the member with an ID; the ID itself if there is no such member.
func NameOf(members []Member, id string) string {
	for _, m := range members {
		if string(m.ID) == id {
			return m.Name
		}
	}
	return id
}

// Hosts returns the members that run containers.
func Hosts(members []Member) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Witness })
}

// Record is one endpoint on a global network.
type Record = records.Record

// Service is an endpoint's role in a service.
type Service = records.Service

// Port is a port published on all hosts, with the number of containers that serve it on one host.
type Port = records.Port

// Owned is a record with its owner and tunnel endpoint.
type Owned struct {
	Record
	Owner NodeID
	VTEP  netip.Addr // the owner's DataPath; invalid in a cluster of one
	Alive bool       // false while the owner is considered dead
}

// nodeName matches a DNS label, plus the dots and underscores that occur in host names.
const nodeName = `^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$`

func checkNodeName(name string) error {
	if ok, err := regexp.MatchString(nodeName, name); err != nil || !ok {
		return fmt.Errorf("node name %q must be 1 to 63 letters, digits, dots, dashes and underscores: give another with --node-name: %w", name, errdefs.ErrInvalidArgument)
	}
	return nil
}

// decodeNode parses and checks a node record.
func decodeNode(b []byte) (Node, error) {
	var n Node
	if err := json.Unmarshal(b, &n); err != nil {
		return Node{}, fmt.Errorf("decode node: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return n, n.check()
}

// check verifies that n has an ID, a valid name and usable addresses.
func (n Node) check() error {
	switch {
	case n.ID == "":
		return fmt.Errorf("node %q has no ID: %w", n.Name, errdefs.ErrInvalidArgument)
	case !n.Addr.IsValid() || n.Addr.Addr().IsUnspecified() || n.Addr.Port() == 0:
		return fmt.Errorf("node %q: address %v cannot be reached: %w", n.Name, n.Addr, errdefs.ErrInvalidArgument)
	case !n.DataPath.IsValid() || n.DataPath.IsUnspecified():
		return fmt.Errorf("node %q: data path address %v cannot be reached: %w", n.Name, n.DataPath, errdefs.ErrInvalidArgument)
	}
	return checkNodeName(n.Name)
}

// describe returns n with this machine's platform and resources filled in.
func describe(n Node) Node {
	n.OS, n.Arch, n.CPUs = runtime.GOOS, runtime.GOARCH, runtime.NumCPU()
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err == nil {
		n.Memory = int64(info.Totalram) * int64(info.Unit)
	}
	return n
}

// InitOptions are a node's addresses. Advertise is the one local address to listen on; port 0 means ControlPort.
// DataPath defaults to that address and DataPathPort to 4789.
type InitOptions struct {
	Advertise    netip.AddrPort
	DataPath     netip.Addr
	DataPathPort uint16
	MTU          int
}

func (o InitOptions) node(self Node) Node {
	if o.Advertise.Port() == 0 {
		o.Advertise = netip.AddrPortFrom(o.Advertise.Addr(), ControlPort)
	}
	if !o.DataPath.IsValid() {
		o.DataPath = o.Advertise.Addr()
	}
	if o.DataPathPort == 0 {
		o.DataPathPort = DataPathPort
	}
	self.Addr, self.DataPath, self.DataPathPort, self.MTU = o.Advertise, o.DataPath, o.DataPathPort, o.MTU
	self.Joined = time.Now().UTC().Truncate(time.Second)
	return self
}
