package endpoint

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The endpoints that report on the state of the whole cluster.
var (
	// ClusterStatus waits only a fraction of a second for other hosts, because it is needed most when they are down.
	ClusterStatus = api.Endpoint[api.None, api.ClusterStatus]{
		Method:  http.MethodGet,
		Path:    "/cluster/status",
		Summary: "Return this host's view of the cluster.",
		Access:  api.AllowAnyRole,
	}

	ClusterContainers = api.Endpoint[api.None, []api.ClusterContainer]{
		Method:  http.MethodGet,
		Path:    "/cluster/containers",
		Summary: "List the containers of all hosts, including the last known ones of hosts that are down.",
		Access:  api.AllowWitness,
	}

	ClusterUsage = api.Endpoint[api.None, []api.StackUsage]{
		Method:  http.MethodGet,
		Path:    "/cluster/usage",
		Summary: "List each stack's present use of memory, processor and disk, on all hosts together.",
		Access:  api.ManagersOnly,
	}

	// ClusterDoctor is a POST because it sends probe packets.
	ClusterDoctor = api.Endpoint[api.DoctorRequest, api.DoctorReport]{
		Method:  http.MethodPost,
		Path:    "/cluster/doctor",
		Summary: "Check the connectivity between hosts and containers.",
		Access:  api.AllowAnyRole,
	}

	// ClusterFirewall is a POST because of the size of its question.
	ClusterFirewall = api.Endpoint[api.FirewallCheck, []api.FirewalledPort]{
		Method:  http.MethodPost,
		Path:    "/cluster/firewall",
		Summary: "List the published ports that the hosts' own firewalls close.",
		Access:  api.AllowAnyRole,
	}

	ClusterFindings = api.Endpoint[api.None, []api.Finding]{
		Method:  http.MethodGet,
		Path:    "/cluster/findings",
		Summary: "List the problems that background checks have found, without running any check.",
		Access:  api.AllowAnyRole,
	}
)
