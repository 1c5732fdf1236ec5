package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints for the A and AAAA records of routes.
var (
	DNSStatus = api.Endpoint[api.None, api.DNSStatus]{
		Method:  http.MethodGet,
		Path:    "/cluster/dns",
		Summary: "Return the domains whose records follow the hosts, with the state of those records.",
		Access:  api.RequireCluster,
	}

	DNSUpdate = api.Endpoint[api.DNSUpdate, api.None]{
		Method:   http.MethodPost,
		Path:     DNSStatus.Path,
		Summary:  "Add or remove such domains, or take their records over after a restore.",
		Access:   api.RequireCluster,
		Status:   http.StatusNoContent,
		Detached: true,
	}

	DNSWithdraw = api.Endpoint[api.None, api.DNSWithdrawal]{
		Method:  http.MethodPut,
		Path:    "/cluster/dns/withdrawals/{id}",
		Summary: "Take a host out of those records, and wait until caches have expired. It stays out for five more minutes.",
		Access:  api.RequireCluster,
	}

	DNSEndWithdrawal = api.Endpoint[api.None, api.None]{
		Method:   http.MethodDelete,
		Path:     DNSWithdraw.Path,
		Summary:  "Let that host return sooner.",
		Access:   api.RequireCluster,
		Status:   http.StatusNoContent,
		Detached: true,
	}
)
