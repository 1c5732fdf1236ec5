package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of the cluster and its members.
var (
	Fork = declare(Cluster, Problem{
		Code:     "fork",
		Severity: api.SeverityError,
		Headline: "The cluster has two histories",
		Meaning:  "A manager or the external store was reverted to a snapshot.",
		Remedy:   "Choose the history that goes on, as `minictl cluster status` describes.",
		One:      "the cluster's state has gone back in time",
	})

	SelfIsClone = declare(Cluster, Problem{
		Code:     "machine-is-copy",
		Severity: api.SeverityError,
		Headline: "This machine takes no part in the cluster",
		Meaning:  "It has the disk of a member, and may be a copy.",
		Remedy:   "Run `minictl cluster leave` on a copy, or `minictl cluster claim` if the original is gone.",
		One:      "this machine takes no part in the cluster",
	})

	Clone = declare(Cluster, Problem{
		Code:     "duplicate-node",
		Severity: api.SeverityWarning,
		Headline: "A copy of {host} is running",
		Meaning:  "Two machines have the same node key.",
		Remedy:   "Switch the copy off, or run `minictl cluster leave` on it.",
		One:      "a copy of a host is running",
	})

	DaemonStopped = declare(Cluster, Problem{
		Code:     "daemon-stopped",
		Severity: api.SeverityError,
		Headline: "The daemon on {host} is not running",
		Meaning:  "Its port refuses connections. Its containers keep running.",
		Remedy:   "Run `systemctl start minictl` there.",
	})

	MemberRefused = declare(Cluster, Problem{
		Code:     "member-refused",
		Severity: api.SeverityError,
		Headline: "{host} rejects a member's connections",
		Meaning:  "That member may have been removed.",
		Remedy:   "Do as the refusal says.",
	})

	HostDown = declare(Cluster, Problem{
		Code:     "host-down",
		Severity: api.SeverityError,
		Headline: "Host {host} is down",
		Meaning:  "It is powered off or disconnected, or its daemon does not answer.",
		Remedy: "Start it, or check its network. If it is running, `minictl doctor` says why it cannot be reached. " +
			"If it is gone for good, `minictl node evacuate` brings its data back from copies.",
		One:            "1 of {hosts} down",
		Many:           "%d of {hosts} down",
		Diagnoses:      disconnections,
		NeedsDiagnosis: true,
	})

	WitnessDown = declare(Cluster, Problem{
		Code:           "witness-down",
		Severity:       api.SeverityWarning,
		Headline:       "The witness {host} is down",
		Remedy:         "Start it, or check its network.",
		One:            "the witness is down",
		Diagnoses:      hostDownOrDisconnections,
		NeedsDiagnosis: true,
	})

	Switching = declare(Cluster, Problem{
		Code:     "switching",
		Severity: api.SeverityWarning,
		Headline: "This host is switching to a new release",
		Meaning:  "Containers keep running, and changes wait. Until it ends, the status judges only the hosts themselves.",
		Remedy:   "Wait: it succeeds or goes back by itself. `journalctl -u minictl` says what it waits for.",
		One:      "switching to a new release",
	})

	MissedSwitch = declare(Cluster, Problem{
		Code:     "missed-switch",
		Severity: api.SeverityError,
		Headline: "{host} has missed the switch to this release",
		Meaning:  "Its daemon has another protocol, and takes no part in the cluster. Its containers keep running, but get no changes.",
		Remedy:   "Run `minictl cluster upgrade` with its name. Or install this version there, and run `minictl daemon switch`.",
		One:      "1 host has missed the switch",
		Many:     "%d hosts have missed the switch",
	})

	StoreUnavailable = declare(Cluster, Problem{
		Code:     "store-unavailable",
		Severity: api.SeverityError,
		Headline: "The cluster's external store is unavailable",
		Meaning:  "Containers keep running, but nothing is deployed, replaced or scheduled.",
		Remedy:   "Start the store, and check its space and the network to it.",
		One:      "the external store is unavailable",
	})

	NoLeader = declare(Cluster, Problem{
		Code:        "no-leader",
		Severity:    api.SeverityError,
		Headline:    "The cluster has no leader",
		Meaning:     "Containers keep running, but nothing is deployed, replaced or scheduled.",
		Cure:        api.CureSeeStatus,
		Remedy:      "Bring a majority of the managers back.",
		One:         "no leader",
		ExplainedBy: []Cause{{HostDown, DownHost}, {MissedSwitch, DownHost}},
		Diagnoses:   hostDownOrDisconnections,
	})
)

// LostHostOrLeader explains scheduled work that does not happen.
var LostHostOrLeader = []Cause{{HostDown, DownHost}, {MissedSwitch, DownHost}, {NoLeader, Anywhere}, {StoreUnavailable, Anywhere}}

// disconnections can make a running host look dead, or its tunnel silent.
var disconnections = []*Problem{
	DaemonStopped, HostsCut, ControlPort, MemberRefused, Clone, WrongClock, TunnelPort, TunnelDown, NoRelay, AddressTranslated,
	ReversePath, PathMTU,
}

var hostDownOrDisconnections = append([]*Problem{HostDown}, disconnections...)
