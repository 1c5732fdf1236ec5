package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that minictl adds to Docker's containers and networks.
var (
	ContainerForward = api.StreamEndpoint[api.None]{
		Method:      http.MethodPost,
		Path:        "/containers/{id}/forward",
		Summary:     "Turn the connection into a tunnel to the container's ports.",
		Access:      api.AllowWorker,
		ContentType: "application/octet-stream",
		Upgrade:     true,
	}

	ContainerReplaced = api.Endpoint[ContainerReplacedRequest, []string]{
		Method:  http.MethodGet,
		Path:    "/containers/{id}/replaced",
		Summary: "List the sources of bind mounts that were replaced or removed since the container started, or only the removed ones.",
		Access:  api.AllowWorker,
		Query:   containerReplacedQuery,
	}

	NetworkUpdate = api.Endpoint[api.NetworkUpdateRequest, api.NetworkUpdateResponse]{
		Method:   http.MethodPost,
		Path:     "/networks/{id}/update",
		Summary:  "Close a network to workers' own containers, or open it.",
		Access:   api.AllowWorker,
		Detached: true,
	}
)

// ContainerReplacedRequest is the request of ContainerReplaced.
type ContainerReplacedRequest struct{ OnlyRemoved bool }

func containerReplacedQuery(req *ContainerReplacedRequest) []api.Param {
	return []api.Param{boolParam("removed", &req.OnlyRemoved)}
}
