package server

import (
	"context"
	"log/slog"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/alertrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/backuprouter"
	"github.com/minictl/minictl/cmd/internal/api/server/buildrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/clusterrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/containerrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/copyrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/dnsrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/edgerouter"
	"github.com/minictl/minictl/cmd/internal/api/server/imagerouter"
	"github.com/minictl/minictl/cmd/internal/api/server/networkrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/server/secretrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/servicerouter"
	"github.com/minictl/minictl/cmd/internal/api/server/stackrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/swarmrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/systemrouter"
	"github.com/minictl/minictl/cmd/internal/api/server/volumerouter"
)

// Config holds the API's back ends. They are required unless noted, but a witness omits those whose routes it refuses.
type Config struct {
	Log       *slog.Logger
	Container containerrouter.Backend
	Exec      containerrouter.ExecBackend
	Network   networkrouter.Backend
	Volume    volumerouter.Backend
	Transfer  volumerouter.TransferBackend
	Image     imagerouter.Backend
	Files     containerrouter.FileBackend
	Registry  imagerouter.RegistryBackend
	Build     buildrouter.Backend
	System    systemrouter.Backend
	Cluster   ClusterBackend
	Remote    clusterrouter.RemoteBackend
	Service   servicerouter.Backend
	Secret    secretrouter.SecretBackend
	Configs   secretrouter.ConfigBackend
	Contents  secretrouter.ReplaceBackend
	Logs      servicerouter.LogBackend
	// Builder serves buildx and the build cache. It is nil if Build is on an external BuildKit.
	Builder buildrouter.BuilderBackend
	// Copies keeps copies of volumes. Optional.
	Copies copyrouter.Backend
	// Stacks keeps applications and their releases. Optional.
	Stacks stackrouter.Backend
	// DeployImages helps a deploy to choose its images. Required if Stacks is set.
	DeployImages stackrouter.ImageBackend
	// Edge reports on the HTTPS proxies, and keeps their settings. Optional.
	Edge edgerouter.Backend
	// DNS reports on the routes' DNS records, and keeps their settings. Optional.
	DNS dnsrouter.Backend
	// Alerts keeps the alerts and the history of problems. Optional.
	Alerts alertrouter.Backend
	// Disk measures and frees the daemon's directory. A witness has none.
	Disk systemrouter.Disk
	// Backups takes and restores off-site backups. Optional.
	Backups backuprouter.Backend
	// Stats keeps the past use of resources. Optional.
	Stats clusterrouter.StatsBackend
	// OneOff serves compose run. A witness has none.
	OneOff servicerouter.OneOffBackend
	// Doctor diagnoses connectivity. Optional.
	Doctor clusterrouter.DoctorBackend
	// Page is the web page, served at / and /ui. Optional.
	Page http.Handler
	// Overview reports on the other hosts. Optional.
	Overview OverviewBackend
	// Witness is set on a host that only votes. It returns the reason why container routes are refused.
	Witness func() string
	// Explain returns advice to append to an error message, or "". Optional.
	Explain func(error) string
	// HasQuorum reports whether this host has a leader, or is likely to have one soon. Optional.
	HasQuorum func() bool
	// AwaitChanges is called before the handler of each request that endpoint.IsChange, from any client. It returns once changes may be
	// made. The commands that lead out of a lost quorum do not wait. An error refuses the request. Optional.
	AwaitChanges func(ctx context.Context) error
	// AwaitServiceTurn is servicerouter.Router.AwaitTurn.
	AwaitServiceTurn func(ctx context.Context, ref string) error
}

// ClusterBackend is this host's membership in a cluster, which both minictl's and Docker's routes change.
type ClusterBackend interface {
	clusterrouter.Backend
	swarmrouter.Backend
	// Managers names the hosts that take commands for the cluster, the live ones first.
	Managers() []string
}

// OverviewBackend reports on all hosts at once.
type OverviewBackend interface {
	clusterrouter.OverviewBackend
	volumerouter.Locator
	// Elsewhere names the other hosts that have a container of that name or ID.
	Elsewhere(ctx context.Context, ref string) []string
}

// routes gives each router its back ends, and returns the routes of all routers.
func (cfg Config) routes(membership router.Membership) []router.Route {
	routers := []interface{ Routes() []router.Route }{
		&systemrouter.Router{
			Backend: cfg.System, Doctor: cfg.Doctor, Page: cfg.Page, Log: cfg.Log,
			Containers: cfg.Container, Images: cfg.Image, Volumes: cfg.Volume, Builder: cfg.Builder, Disk: cfg.Disk,
		},
		&containerrouter.Router{Backend: cfg.Container, Exec: cfg.Exec, Files: cfg.Files, Log: cfg.Log},
		&imagerouter.Router{Backend: cfg.Image, Registry: cfg.Registry},
		&buildrouter.Router{Backend: cfg.Build, Builder: cfg.Builder},
		&networkrouter.Router{Backend: cfg.Network},
		&volumerouter.Router{Backend: cfg.Volume, Transfer: cfg.Transfer, Locator: cfg.Overview},
		&copyrouter.Router{Backend: cfg.Copies, Log: cfg.Log},
		&clusterrouter.Router{Backend: cfg.Cluster, Remote: cfg.Remote},
		&clusterrouter.StatusRouter{
			Backend: cfg.Cluster, Membership: membership,
			Doctor: cfg.Doctor, Overview: cfg.Overview, Copies: cfg.Copies, Jobs: cfg.Service, Edge: cfg.Edge, DNS: cfg.DNS,
		},
		&swarmrouter.Router{Backend: cfg.Cluster, System: cfg.System, Membership: membership, Log: cfg.Log},
		&servicerouter.Router{Backend: cfg.Service, TaskLogs: cfg.Logs, OneOff: cfg.OneOff, AwaitTurn: cfg.AwaitServiceTurn, Log: cfg.Log},
		&secretrouter.Router{Secrets: cfg.Secret, Configs: cfg.Configs, Contents: cfg.Contents},
		&stackrouter.Router{Backend: cfg.Stacks, Images: cfg.DeployImages},
		&edgerouter.Router{Backend: cfg.Edge},
		&dnsrouter.Router{Backend: cfg.DNS},
		&alertrouter.Router{Backend: cfg.Alerts},
		&clusterrouter.StatsRouter{Backend: cfg.Stats},
		&backuprouter.Router{Backend: cfg.Backups},
	}

	// The first match wins. The unsupported routes come first, because the routes of legacy links, such as
	// DELETE /containers/{name...}, also match the paths of checkpoints.
	routes := unsupportedRoutes()
	for _, resource := range routers {
		routes = append(routes, resource.Routes()...)
	}
	return routes
}

// Endpoints lists the routes that minictl adds to Docker's API, grouped by resource.
func Endpoints() []api.EndpointInfo {
	var endpoints []api.EndpointInfo
	for _, route := range (Config{}).routes(nil) {
		if route.Endpoint != nil {
			endpoints = append(endpoints, *route.Endpoint)
		}
	}
	return endpoints
}
