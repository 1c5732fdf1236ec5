// Package node defines a host's record in the cluster, and adds, updates and removes such records in the store.
package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

// ID is a node's identity: 25 characters, a hash of its public key.
type ID string

// Node is a host's record in the cluster. Only that host changes it, except for the Role.
type Node struct {
	ID           ID             `json:"id"`
	Name         string         `json:"name"` // unique in the cluster
	Addr         netip.AddrPort `json:"addr,omitzero"`
	DataPath     netip.Addr     `json:"dataPath,omitzero"`     // outer address of its VXLAN packets
	DataPathPort uint16         `json:"dataPathPort,omitzero"` // UDP
	MTU          int            `json:"mtu,omitempty"`         // of the data path, bytes
	Role         Role           `json:"role,omitempty"`
	Protocol     int            `json:"protocol,omitempty"` // of its minictl
	Version      string         `json:"version,omitempty"`
	Witness      bool           `json:"witness,omitempty"` // it votes, and runs no containers
	Joined       time.Time      `json:"joined,omitzero"`
	OS           string         `json:"os,omitempty"`
	Arch         string         `json:"arch,omitempty"`
	CPUs         int            `json:"cpus,omitempty"`
	Memory       int64          `json:"memory,omitempty"` // bytes
	// Bind and DataPathBind are the addresses on the host's interfaces, if NAT translates Addr and DataPath to them.
	Bind         netip.AddrPort `json:"bind,omitzero"`
	DataPathBind netip.Addr     `json:"dataPathBind,omitzero"`

	// DialOut marks a host behind a router that forwards no port. Its Addr and DataPath are valid only on its own LAN, and
	// need not be unique.
	DialOut bool `json:"dialOut,omitempty"`

	// Moves counts how often another machine has replaced this host. A machine with a lower count has been replaced.
	Moves int `json:"moves,omitempty"`

	// Leaving is set while the host stops its containers in order to leave. It gets no new ones meanwhile.
	Leaving bool `json:"leaving,omitempty"`

	Tunnel Tunnel `json:"tunnel,omitzero"` // its WireGuard key and state

	// Labels are the daemon's own, from its configuration.
	Labels map[string]string `json:"labels,omitempty"`
	// Devices are the CDI names of the host's GPUs and other devices.
	Devices []string `json:"devices,omitempty"`
	// Routes are the prefixes that the host routes elsewhere, condensed by MergeRoutes. No network may use them.
	Routes []netip.Prefix `json:"routes,omitempty"`
	// Subnets are those of the host's own networks, condensed likewise. The cluster's networks avoid them, but other hosts' need not.
	Subnets []netip.Prefix `json:"subnets,omitempty"`
}

// Member is a node and its current status as seen from this host.
type Member struct {
	Node
	State
	Awaited   bool // it is down, but the failover delay, after which its replicas are replaced, has not passed
	Voter     bool // it votes in raft
	Leader    bool
	Endpoints int // the number of its endpoints on networks that span hosts
	// OtherProtocol is set while its daemon runs, but speaks another protocol than this one. The member is then DaemonDown.
	OtherProtocol bool
}

// Equal reports whether two records are the same.
func (n Node) Equal(o Node) bool {
	// These are compared separately, because DeepEqual tells an empty slice from a nil one.
	samePrefixes := slices.Equal(n.Routes, o.Routes) && slices.Equal(n.Subnets, o.Subnets)
	n.Routes, o.Routes, n.Subnets, o.Subnets = nil, nil, nil, nil
	return samePrefixes && reflect.DeepEqual(n, o)
}

// LocalAddr returns the address that the host listens on.
func (n Node) LocalAddr() netip.AddrPort { return cmp.Or(n.Bind, n.Addr) }

// LocalDataPath returns the address that the host's tunnel packets leave from.
func (n Node) LocalDataPath() netip.Addr { return cmp.Or(n.DataPathBind, n.DataPath) }

// Decode parses and checks a node record.
func Decode(b []byte) (Node, error) {
	var n Node
	if err := json.Unmarshal(b, &n); err != nil {
		return Node{}, fmt.Errorf("decode node: %w: %w", err, errdefs.ErrInvalidArgument)
	}
	return n, n.Check()
}

// Check verifies that n has an ID, a valid name and usable addresses.
func (n Node) Check() error {
	switch {
	case n.ID == "":
		return fmt.Errorf("node %q has no ID: %w", n.Name, errdefs.ErrInvalidArgument)
	case !n.Addr.IsValid() || n.Addr.Addr().IsUnspecified() || n.Addr.Port() == 0:
		return fmt.Errorf("node %q: address %v cannot be reached: %w", n.Name, n.Addr, errdefs.ErrInvalidArgument)
	case !n.DataPath.IsValid() || n.DataPath.IsUnspecified():
		return fmt.Errorf("node %q: data path address %v cannot be reached: %w", n.Name, n.DataPath, errdefs.ErrInvalidArgument)
	}
	return checkName(n.Name)
}

// namePattern matches a DNS label, plus the dots and underscores that occur in host names.
var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$`) })

func checkName(name string) error {
	if !namePattern().MatchString(name) {
		return fmt.Errorf("node name %q must be 1 to 63 letters, digits, dots, dashes and underscores: give another with --node-name: %w",
			name, errdefs.ErrInvalidArgument)
	}
	return nil
}

// Describe returns n with this machine's platform and resources, and this release's protocol, filled in.
func Describe(n Node) Node {
	n.OS, n.Arch, n.CPUs = runtime.GOOS, runtime.GOARCH, runtime.NumCPU()
	n.Protocol = Protocol
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err == nil {
		n.Memory = int64(info.Totalram) * int64(info.Unit)
	}
	return n
}
