package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints for alerts and the history of problems. Only AlertAdd and AlertRemove need a leader.
var (
	AlertList = api.Endpoint[api.None, []api.Alert]{
		Method:  http.MethodGet,
		Path:    "/cluster/alerts",
		Summary: "List the alerts, without their URLs.",
		Access:  api.ManagersOnly,
	}

	AlertAdd = api.Endpoint[api.AlertSpec, api.Alert]{
		Method:  http.MethodPost,
		Path:    AlertList.Path,
		Summary: "Deliver a test message to a URL, and add the URL as an alert.",
		Access:  api.ManagersOnly,
		Status:  http.StatusCreated,
	}

	AlertRemove = api.Endpoint[api.None, api.None]{
		Method:  http.MethodDelete,
		Path:    "/cluster/alerts/{name}",
		Summary: "Remove an alert.",
		Access:  api.ManagersOnly,
		Status:  http.StatusNoContent,
	}

	AlertTest = api.Endpoint[api.None, api.None]{
		Method:  http.MethodPost,
		Path:    "/cluster/alerts/{name}/test",
		Summary: "Deliver a test message to an alert.",
		Access:  api.ManagersOnly,
		Status:  http.StatusNoContent,
	}

	StackSilence = api.Endpoint[api.AlertSilence, api.None]{
		Method:  http.MethodPut,
		Path:    "/cluster/silence/{name}",
		Summary: "Hold back the messages about one stack for a time.",
		Access:  api.ManagersOnly,
		Status:  http.StatusNoContent,
	}

	AlertSilence = api.Endpoint[api.AlertSilence, api.None]{
		Method:  http.MethodPut,
		Path:    "/cluster/silence",
		Summary: "Hold back the messages of all alerts for a time.",
		Access:  api.ManagersOnly,
		Status:  http.StatusNoContent,
	}

	ClusterStats = api.Endpoint[api.StatsRequest, api.Stats]{
		Method:  http.MethodGet,
		Path:    "/cluster/stats",
		Summary: "Sum up the hosts' and services' use of resources, and the routes' requests, over a period of the last week.",
		Access:  api.ManagersOnly,
		Query:   statsQuery,
	}

	ClusterExits = api.Endpoint[api.ExitsRequest, api.ExitHistory]{
		Method:  http.MethodGet,
		Path:    "/cluster/exits",
		Summary: "List the last week's exits of replicas that nobody has asked for, the oldest first.",
		Access:  api.ManagersOnly,
		Query:   exitsQuery,
	}

	ProblemHistory = api.Endpoint[api.None, []api.ProblemRecord]{
		Method:  http.MethodGet,
		Path:    "/cluster/history",
		Summary: "List the last week's problems, the oldest first.",
		Access:  api.ManagersOnly,
	}
)

func statsQuery(req *api.StatsRequest) []api.Param {
	return []api.Param{
		optionalTimeParam("since", &req.Since),
		optionalTimeParam("until", &req.Until),
		optionalStringParam("service", &req.Service),
		flagParam("series", &req.Series),
	}
}

func exitsQuery(req *api.ExitsRequest) []api.Param {
	return []api.Param{
		optionalStringParam("stack", &req.Stack),
		optionalStringParam("service", &req.Service),
		optionalTimeParam("since", &req.Since),
		flagParam("logs", &req.Logs),
	}
}
