package endpoint

import (
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that create, join, leave and configure a cluster. Docker's /swarm routes cover only a part of this.
var (
	ClusterInit = api.Endpoint[api.ClusterInitRequest, api.ClusterInitResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/init",
		Summary:  "Create a cluster, and return the join command for other hosts.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Detached: true,
	}

	ClusterJoin = api.Endpoint[api.ClusterJoinRequest, api.ClusterJoinResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/join",
		Summary:  "Bring this host into a cluster.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Detached: true,
	}

	ClusterLeave = api.Endpoint[bool, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/leave",
		Summary:  "Take this host out of its cluster.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Detached: true,
		Query:    func(force *bool) []api.Param { return []api.Param{flagParam("force", force)} },
	}

	ClusterToken = api.Endpoint[TokenRequest, api.ClusterToken]{
		Method:   http.MethodGet,
		Path:     "/cluster/token",
		Summary:  "Return the join token of a role.",
		Access:   api.AllowWitness,
		Detached: true,
		Query:    tokenQuery,
	}

	ClusterRotateToken = api.Endpoint[TokenRequest, api.ClusterToken]{
		Method:   http.MethodPost,
		Path:     ClusterToken.Path,
		Summary:  "Return the join token of a role, after replacing it if rotate is set.",
		Access:   api.AllowWitness,
		Detached: true,
		Query:    tokenQuery,
	}

	ClusterRole = api.Endpoint[api.ClusterRoleRequest, api.ClusterRoleResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/role",
		Summary:  "Promote or demote a node.",
		Access:   api.AllowWitness | api.RequireCluster,
		Detached: true,
	}

	ClusterAdvertise = api.Endpoint[api.ClusterAdvertiseRequest, api.ClusterAdvertiseResponse]{
		Method:   http.MethodPost,
		Path:     "/cluster/advertise",
		Summary:  "Change the addresses at which other hosts reach this host.",
		Access:   api.AllowAnyRole | api.RequireLocal,
		Detached: true,
	}

	ClusterFind = api.Endpoint[api.ClusterFindRequest, api.ClusterFindResponse]{
		Method:  http.MethodPost,
		Path:    "/cluster/find",
		Summary: "Tell this host the new address of another member.",
		Access:  api.AllowAnyRole,
	}

	// ClusterRotateCA responds once the rotation has started, because completing it may have to wait for other hosts.
	ClusterRotateCA = api.Endpoint[bool, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/ca",
		Summary:  "Start replacing the certificate authority, or finish without waiting for lagging hosts.",
		Access:   api.AllowWitness,
		Detached: true,
		Query:    func(finish *bool) []api.Param { return []api.Param{flagParam("finish", finish)} },
	}

	ClusterRotation = api.Endpoint[api.None, api.ClusterRotation]{
		Method:  http.MethodGet,
		Path:    ClusterRotateCA.Path,
		Summary: "Return the progress of replacing the certificate authority.",
		Access:  api.AllowWitness,
	}

	// ClusterUpdate responds once the change is stored, because completing it may have to wait for other hosts.
	ClusterUpdate = api.Endpoint[api.ClusterUpdateRequest, api.None]{
		Method:   http.MethodPost,
		Path:     "/cluster/update",
		Summary:  "Change the cluster's encryption or MTU.",
		Access:   api.AllowWitness,
		Detached: true,
	}

	ClusterUpdateProgress = api.Endpoint[api.None, api.ClusterUpdateProgress]{
		Method:  http.MethodGet,
		Path:    ClusterUpdate.Path,
		Summary: "Return the progress of the last change of encryption or MTU.",
		Access:  api.AllowWitness,
	}

	// ClusterDial carries bytes in the frames of package chunked. The path is not below /nodes, which the filters that
	// people put in front of docker's socket often let through.
	ClusterDial = api.StreamEndpoint[string]{
		Method:      http.MethodPost,
		Path:        "/cluster/dial",
		Summary:     "Turn the connection into one with the API of another node.",
		Access:      api.AllowWitness,
		Query:       func(node *string) []api.Param { return []api.Param{stringParam("node", node)} },
		ContentType: "application/octet-stream",
		Upgrade:     true,
	}
)

// TokenRequest selects a join token.
type TokenRequest struct {
	Role   swarm.NodeRole // default: manager
	Rotate bool           // revoke the token, and return a new one
}

func tokenQuery(req *TokenRequest) []api.Param {
	return []api.Param{stringParam("role", (*string)(&req.Role)), flagParam("rotate", &req.Rotate)}
}
