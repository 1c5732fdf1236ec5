package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// LogUsage has what Docker's /system/df leaves out.
var LogUsage = api.Endpoint[api.None, []api.LogUsage]{
	Method:  http.MethodGet,
	Path:    "/system/logs",
	Summary: "List the sizes of the containers' logs on this host, the largest first.",
	Access:  api.AllowWorker,
}

// DataUsage has the rest of what /system/df leaves out.
var DataUsage = api.Endpoint[api.None, []api.DataUsage]{
	Method:  http.MethodGet,
	Path:    "/system/data",
	Summary: "List the sizes of the volumes' copies and of the daemon's own files on this host.",
	Access:  api.AllowWorker,
}

// ReclaimSpace is for a client whose build has filled the disk.
var ReclaimSpace = api.Endpoint[api.None, api.ReclaimedSpace]{
	Method:  http.MethodPost,
	Path:    "/system/reclaim",
	Summary: "Free up to half of this host's disk, by deleting the build cache and the images of old releases.",
	Access:  api.AllowWorker,
}
