// Package sysinfo describes the daemon and its machine, for docker info, docker version and the metrics.
package sysinfo

import (
	"context"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/repair"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/cdi"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
)

// Runtime describes containerd.
type Runtime interface {
	Version() string
	Snapshotter() string
	OCIRuntimes(ctx context.Context) []ctrd.OCIRuntime
}

// Images lists this host's images.
type Images interface {
	Images(ctx context.Context) ([]image.Image, error)
}

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// LocalStore is this host's copy of the cluster's store.
type LocalStore interface {
	Leader() (cluster.NodeID, bool)
}

// Config is what a [System] is built from.
type Config struct {
	ID        string
	NodeName  string
	Version   string
	Root      string // the data directory
	LogDriver string // containers' default
	Witness   bool   // this host only votes, and has no runtime
	Host      oci.Host
	Devices   cdi.Registry
	Live      func() config.Live

	Runtime    Runtime
	Images     Images
	Cluster    Cluster
	LocalStore LocalStore
	Resolver   *dnsd.Server
	Containers *inventory.Inventory
	Networks   *networks.Networks
	Ingress    *ingress.Ingress
	Repairer   *repair.Repairer
	Members    *members.Members
	OCI        *engine.OCIRuntimes
	Volumes    *volumes.Volumes

	ProxyWarnings func() []string
	IsFastPathOn  func(context.Context) bool
}

// System describes one daemon.
type System struct{ cfg Config }

// New returns the System of a host.
func New(cfg Config) *System { return &System{cfg: cfg} }
