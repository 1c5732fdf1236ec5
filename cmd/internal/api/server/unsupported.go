package server

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// unsupported returns the docker routes that minictl refuses, each with an explanation.
func unsupported() []route {
	rows := []struct{ method, pattern, text string }{
		{anyMethod, "/containers/{id}/checkpoints", noCheckpoint},
		{anyMethod, "/containers/{id}/checkpoints/{name...}", noCheckpoint},

		{"POST", "/build/cancel", "cancelling a build by its ID is not supported; end the client that started it"},
		{"GET", "/images/search", "searching a registry is not supported; use the registry's web page instead"},
		{"GET", "/images/{name...}/attestations", "image attestations are not supported"},

		{"PUT", "/volumes/{name}", "changing a volume is not supported; only cluster volumes can be changed, and there are none"},

		{"GET", "/swarm/unlockkey", noLock},
		{"POST", "/swarm/unlock", noLock},
		{anyMethod, "/plugins/{name...}", noPlugin},
	}

	table := make([]route, 0, len(rows))
	for _, row := range rows {
		table = append(table, route{row.method, row.pattern, func(http.ResponseWriter, *call) error {
			return apierror.Unsupported("%s", row.text)
		}})
	}
	return table
}

const (
	noCheckpoint = "checkpoints are not supported"
	noLock       = "locking the cluster is not supported"
	noPlugin     = "docker's managed plugins are not supported; " +
		"a standalone plugin is found by its socket in /run/docker/plugins"
)
