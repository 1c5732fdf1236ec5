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
