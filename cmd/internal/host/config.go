package host

import (
	"context"
	"log/slog"
	"net/netip"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/admission"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/datapath"
	"github.com/minictl/minictl/cmd/internal/host/network/departures"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/hostaccess"
	"github.com/minictl/minictl/cmd/internal/host/network/hostfirewall"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/repair"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/host/sysinfo"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/runtime/cdi"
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

	Events *eventlog.Feed
	State  *state.DB

	// The objects of package cluster.
	View       View
	LocalStore LocalStore
	Records    Records
	Peers      rpc.Sender
	Announcer  Announcer
	Partitions Partitions
	Membership members.Membership
	Recovery   members.Recovery
	Trust      members.Trust
	Roles      members.Roles
	Clones     members.Clones
	Encryption Encryption

	// StoreFormat is that of a store that has had all migrations.
	StoreFormat format.Record

	// Witness is a host that only votes. It needs none of the fields below.
	Witness bool

	// IsSettled is false while an upgrade may still go back.
	IsSettled func() bool

	Dropped *rejoin.Record
	// CheckCopies is that of members.Config.
	CheckCopies func(context.Context) error

	Runtime Runtime
	Files   engine.Files
	Images  Images
	Volumes *volumes.Volumes
	Sockets []string
	Kernel  oci.Host
	Devices cdi.Registry
	Init    func(dir string) (string, error)

	Drivers   []netdriver.Driver
	Overlay   Overlay
	WireGuard datapath.Device
	Plugins   *remote.Plugins
	Firewall  *firewall.Firewall
	Mesh      ingress.Mesh
	HostLink  hostaccess.Kernel
	Balancer  Balancer
	TCP       Sockets
	Ports     *portmap.Allocator
	Resolver  *dnsd.Server
	Sandboxes Sandboxes

	HostFirewall hostfirewall.Checker
	SetSysctl    func(path, key, value string) error

	Routes         func() ([]netip.Prefix, error)
	Addresses      func() (map[string][]netip.Prefix, error)
	IPv6Only       func() bool
	WatchRoutes    background.Watch
	WatchLinks     repair.LinkWatch
	WatchPolicy    background.Watch
	WatchRules     background.Watch
	WatchResolvers background.Watch
}

// These interfaces only collect what several packages ask of one part. Each package is handed its own share.
type (
	// View is *view.View.
	View interface {
		members.Cluster
		networks.Cluster
		announce.Cluster
	}

	// LocalStore is *replica.LocalStore.
	LocalStore interface {
		leases.LocalStore
		members.LocalStore
		quorum.LocalStore

		// Steady is Store without the empty moment of a rejoin.
		Steady() store.Store
	}

	// Records is cluster/presence.
	Records interface {
		discovery.Records
		announce.Records
		admission.Records
	}

	// Partitions is *partitions.Tracker.
	Partitions interface {
		leases.Takeover
		networks.Recovery
	}

	// Encryption is cluster/encryption.
	Encryption = members.Encryption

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
		backends.Balancer
		discovery.Balancer
		endpoints.Balancer
		repair.Part
	}

	// Sockets is netdriver/tcpabort.
	Sockets interface {
		departures.Sockets
		endpoints.Sockets
	}

	// Sandboxes is netdriver/sandbox.
	Sandboxes interface {
		endpoints.Sandboxes
		discovery.Sandboxes
	}
)

// Announcer writes this host's node record.
type Announcer interface {
	datapath.Announcer
	SetLeaving(ctx context.Context, on bool)
}
