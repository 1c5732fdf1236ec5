package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that take the contents of volumes off a host, or bring them to it.
var (
	VolumeMove = api.StreamEndpoint[api.VolumeMoveRequest]{
		Method:      http.MethodPost,
		Path:        "/volumes/move",
		Summary:     "Move volumes to another host, and stream the progress as a pull does.",
		Access:      api.ManagersOnly,
		ContentType: "application/json",
	}

	VolumeExport = api.StreamEndpoint[bool]{
		Method:      http.MethodGet,
		Path:        "/volumes/{name}/export",
		Summary:     "Return a volume's contents as a tar archive, with force even if they are outdated.",
		Access:      api.AllowWorker,
		Query:       func(force *bool) []api.Param { return []api.Param{boolParam("force", force)} },
		ContentType: "application/x-tar",
	}

	VolumeImport = api.Endpoint[map[string]string, api.None]{
		Method:  http.MethodPost,
		Path:    "/volumes/{name}/import",
		Summary: "Fill a new or empty volume from a tar archive. A new volume gets the labels.",
		Access:  api.AllowWorker,
		Query:   func(labels *map[string]string) []api.Param { return []api.Param{mapParam("labels", labels)} },
		Upload:  "a tar archive",
		Status:  http.StatusNoContent,
	}

	VolumeProjectFiles = api.Endpoint[api.None, api.ProjectFiles]{
		Method:  http.MethodGet,
		Path:    "/volumes/{name}/project-files",
		Summary: "Compare a volume that stands for a relative mount with what deploys have put there.",
		Access:  api.AllowWorker,
	}

	NodeVolumes = api.Endpoint[api.None, []api.BoundVolumes]{
		Method:  http.MethodGet,
		Path:    "/nodes/{name}/volumes",
		Summary: "List the volumes that tie replicas to a host.",
		Access:  api.ManagersOnly,
	}

	RebalancePlan = api.Endpoint[api.RebalanceRequest, api.RebalancePlan]{
		Method:  http.MethodPost,
		Path:    "/cluster/rebalance-plan",
		Summary: "Say which projects should move to emptier hosts. It changes nothing.",
		Access:  api.ManagersOnly,
	}

	DockerRemains = api.Endpoint[api.None, api.Remains]{
		Method:  http.MethodGet,
		Path:    "/system/docker/{name}",
		Summary: "Return what Docker's own engine has of a compose project on this host.",
		Access:  api.AllowWorker,
	}
)
