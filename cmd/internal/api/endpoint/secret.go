package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that change the content of a secret or a config, which Docker cannot do.
var (
	SecretReplace = api.Endpoint[api.ReplaceRequest, api.Replacement]{
		Method:   http.MethodPost,
		Path:     "/secrets/{id}/replacement",
		Summary:  "Give a secret new content, and start updating the services that use it.",
		Access:   api.RequireCluster,
		Detached: true,
	}

	SecretReplacement = api.Endpoint[api.None, api.Replacement]{
		Method:  http.MethodGet,
		Path:    SecretReplace.Path,
		Summary: "Return the progress of a secret's latest replacement.",
		Access:  api.RequireCluster,
	}

	ConfigReplace = api.Endpoint[api.ReplaceRequest, api.Replacement]{
		Method:   http.MethodPost,
		Path:     "/configs/{id}/replacement",
		Summary:  "Give a config new content, and start updating the services that use it.",
		Access:   api.RequireCluster,
		Detached: true,
	}

	ConfigReplacement = api.Endpoint[api.None, api.Replacement]{
		Method:  http.MethodGet,
		Path:    ConfigReplace.Path,
		Summary: "Return the progress of a config's latest replacement.",
		Access:  api.RequireCluster,
	}
)
