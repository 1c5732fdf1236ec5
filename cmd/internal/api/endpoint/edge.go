package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints of the edge, the HTTPS proxies on all hosts.
var (
	RouteList = api.Endpoint[api.Filters, []api.RouteStatus]{
		Method:  http.MethodGet,
		Path:    "/cluster/routes",
		Summary: "List the services' routes with their status.",
		Access:  api.AllowWitness | api.RequireCluster,
		Query:   FiltersQuery,
	}

	Probe = api.Endpoint[api.ProbeRequest, api.ProbeResponse]{
		Method:  http.MethodPost,
		Path:    "/cluster/probes",
		Summary: "Have hosts try their routes and published ports.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	RouteMaintenance = api.Endpoint[api.RouteMaintenance, api.None]{
		Method:   http.MethodPut,
		Path:     "/cluster/routes/maintenance",
		Summary:  "Have a route answer with its 503 page, or serve again.",
		Access:   api.AllowWitness | api.RequireCluster,
		Status:   http.StatusNoContent,
		Detached: true,
	}

	EdgeSettings = api.Endpoint[api.None, api.EdgeSettings]{
		Method:  http.MethodGet,
		Path:    "/cluster/edge",
		Summary: "Return the cluster's settings for routes.",
		Access:  api.AllowWitness | api.RequireCluster,
	}

	EdgeUpdate = api.Endpoint[api.EdgeSettings, api.None]{
		Method:   http.MethodPut,
		Path:     EdgeSettings.Path,
		Summary:  "Replace the settings for routes, if their version is still current.",
		Access:   api.AllowWitness | api.RequireCluster,
		Status:   http.StatusNoContent,
		Detached: true,
	}

	EdgeRoot = api.StreamEndpoint[api.None]{
		Method:      http.MethodGet,
		Path:        "/cluster/edge/ca",
		Summary:     "Return the root certificate of the authority for private names.",
		Access:      api.AllowWitness | api.RequireCluster,
		ContentType: "application/x-pem-file",
	}
)
