package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that bring a cluster back after it has lost its quorum or its hosts.
var (
	ClusterRecover = api.Endpoint[api.ClusterRecoverRequest, api.ClusterRecoverResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/recover",
		Summary:  "Make this host the leader after quorum was lost, or describe the effects in a dry run.",
		Access:   api.AllowWitness | api.RequireLocal,
		Detached: true,
	}

	ClusterRejoin = api.Endpoint[api.ClusterRejoinRequest, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/rejoin",
		Summary:  "Abandon this partition of a cluster that was recovered in two places, and join the other.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Detached: true,
	}

	ClusterRejoinPlan = api.Endpoint[api.ClusterRejoinRequest, api.ClusterRejoinPlan]{
		Method:  http.MethodPost,
		Path:    "/cluster/rejoin/plan",
		Summary: "Describe what a rejoin would stop.",
		Access:  api.AllowAnyRole,
	}

	ClusterDismissDropped = api.Endpoint[api.None, api.None]{
		Method:   http.MethodDelete,
		Path:     "/cluster/rejoin/dropped",
		Summary:  "Stop reporting the services that this host has lost by rejoining.",
		Access:   api.AllowAnyRole,
		Detached: true,
	}

	ClusterClaim = api.Endpoint[api.None, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/claim",
		Summary:  "Let this clone of a member's machine take that member's place.",
		Access:   api.AllowAnyRole,
		Detached: true,
	}

	// ClusterBackup is not encrypted, since API clients are root anyway. The CLI encrypts the backup before saving it.
	ClusterBackup = api.StreamEndpoint[api.None]{
		Method:      http.MethodGet,
		Path:        "/cluster/backup",
		Summary:     "Return the cluster's state, including private keys.",
		Access:      api.AllowWitness,
		ContentType: "application/json",
	}

	ClusterRestore = api.Endpoint[api.ClusterRestoreRequest, api.ClusterRestoreResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/restore",
		Summary:  "Give this host the state and the identity in a backup.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Query:    restoreQuery,
		Upload:   "a backup of the cluster",
		Detached: true,
	}

	// ClusterRestorePlan has a path of its own for the same reason as ClusterRejoinPlan.
	ClusterRestorePlan = api.Endpoint[api.ClusterRestoreRequest, api.ClusterRestorePlan]{
		Method:  http.MethodPost,
		Path:    "/cluster/restore/plan",
		Summary: "Check a backup, and describe what its restore would do.",
		Access:  api.AllowAnyRole,
		Query:   restoreQuery,
		Upload:  "a backup of the cluster",
	}

	ClusterAccept = api.Endpoint[api.ClusterAcceptRequest, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/accept",
		Summary:  "Let a member of a restored backup come back.",
		Access:   api.AllowWitness,
		Detached: true,
	}
)

func restoreQuery(req *api.ClusterRestoreRequest) []api.Param {
	return []api.Param{
		optionalStringParam("advertise-addr", &req.AdvertiseAddr),
		optionalStringParam("listen-addr", &req.ListenAddr),
		optionalStringParam("data-path-addr", &req.DataPathAddr),
		optionalBoolParam("encrypt", &req.Encrypt),
	}
}
