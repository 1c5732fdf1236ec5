package host

import (
	"log/slog"
	"net/netip"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/background"
	"github.com/minictl/minictl/cmd/internal/config"
	"github.com/minictl/minictl/cmd/internal/datapath"
	"github.com/minictl/minictl/cmd/internal/endpoints"
	"github.com/minictl/minictl/cmd/internal/engine"
	"github.com/minictl/minictl/cmd/internal/feed"
	"github.com/minictl/minictl/cmd/internal/ingress"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/members"
	"github.com/minictl/minictl/cmd/internal/names"
	"github.com/minictl/minictl/cmd/internal/networks"
	"github.com/minictl/minictl/cmd/internal/publish"
	"github.com/minictl/minictl/cmd/internal/quorum"
	"github.com/minictl/minictl/cmd/internal/repair"
	"github.com/minictl/minictl/cmd/internal/serving"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/sysinfo"
	"github.com/minictl/minictl/cmd/internal/volumes"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/runtime/oci"
)

// Config is what a [Host] is built from. The packages' own Configs describe the fields.
type Config struct {
	Log        *slog.Logger
	Root       string // the data directory
	ExecRoot   string // a directory that a reboot empties
	NodeName   string
	Version    string
	Networks   networks.Defaults
	DNS        dnsd.ResolvOptions
	Relayed    bool
	DefaultLog mobycontainer.LogConfig
	Live       func() config.Live
	Halting    bool

	Events *feed.Feed
	State  *state.DB

	// The objects of package cluster.
	View       members.Cluster
	Replica    Replica
	Records    Records
	Announcer  datapath.Announcer
	Partitions Partitions
	Membership members.Membership
	Recovery   members.Recovery
	Trust      members.Trust

	// Witness is a host that only votes. It needs none of the fields below.
	Witness bool

	Runtime Runtime
	Files   engine.Files
	Images  Images
	Volumes *volumes.Volumes
	Kernel  oci.Host
	Init    func(dir string) (string, error)

	Drivers   []netdriver.Driver
	Overlay   Overlay
	Plugins   *remote.Plugins
	Firewall  *firewall.Firewall
	Mesh      ingress.Mesh
	Balancer  Balancer
	Ports     *portmap.Allocator
	Resolver  *dnsd.Server
	Sandboxes Sandboxes
	SetSysctl func(path, key, value string) error

	Routes         func() ([]netip.Prefix, error)
	Addresses      func() (map[string][]netip.Prefix, error)
	WatchRoutes    background.Watch
	WatchLinks     background.Watch
	WatchRules     background.Watch
	WatchResolvers background.Watch
}

// These interfaces only collect what several packages ask of one part. Each package is handed its own share.
type (
	// Replica is cluster/replica.
	Replica interface {
		leases.Replica
		members.Replica
		quorum.Replica
	}

	// Records is cluster/presence.
	Records interface {
		names.Records
		publish.Records
	}

	// Partitions is *cluster.Partitions.
	Partitions interface {
		leases.Takeover
		networks.Recovery
	}

	// Runtime is containerd.
	Runtime interface {
		engine.Runtime
		sysinfo.Runtime
	}

	// Images is containerd's image store.
	Images interface {
		engine.Images
		sysinfo.Images
	}

	// Overlay is the overlay driver.
	Overlay interface {
		networks.Overlay
		datapath.Overlay
	}

	// Balancer is netdriver/balance.
	Balancer interface {
		serving.Balancer
		endpoints.Balancer
		repair.Part
	}

	// Sandboxes is netdriver/sandbox.
	Sandboxes interface {
		endpoints.Sandboxes
		names.Sandboxes
	}
)
