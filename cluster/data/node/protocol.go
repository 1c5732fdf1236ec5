package node

import (
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/protocol"
)

// Hosts are upgraded one at a time, so a cluster may run several releases of minictl. Each host's record has the
// protocol number of its release, from which the other hosts know which features it supports.

// The values of Node.Protocol that move from release to release. They are typed so that neither can be used as a Feature: raising
// it would then switch a released feature off during an upgrade.
const (
	Protocol       int = protocol.Number // of this release
	OldestProtocol int = 3               // of the oldest release that works beside this one
)

// Feature is something that older releases would refuse or misread. Its value is the protocol of the release that introduced it,
// and never changes.
type Feature int

// The features of protocol 3.
const (
	FeatureWorkers           Feature = 3
	FeatureEncryption        Feature = 3
	FeatureDialOut           Feature = 3 // hosts behind a router, and the calls that find a host's public address
	FeatureNetworkUpdate     Feature = 3
	FeatureRunOptions        Feature = 3 // settings of docker run in a service, and the labels that a deploy gives secrets and configs
	FeatureSealedCredentials Feature = 3 // a service's registry credentials are stored encrypted
)

// The features of protocol 4.
const (
	FeatureStacks           Feature = 4
	FeatureScheduledJobs    Feature = 4
	FeatureRoutes           Feature = 4 // HTTP routes to services, their certificates and the proxies' network
	FeatureVolumeSnapshots  Feature = 4 // volume copy and volume restore
	FeatureSecretUpdate     Feature = 4 // secret update and config update
	FeatureStoppedServices  Feature = 4
	FeaturePluginNetworks   Feature = 4 // services on a plugin's network
	FeatureClockCheck       Feature = 4 // the call that reads a host's clock
	FeatureSharedConnection Feature = 4 // streams to a member share one connection; see transport.Shared
	FeatureRaftWaits        Feature = 4 // raft's non-voters tolerate rare heartbeats; see raft.Config.Waits
)

// The features of protocol 5.
const (
	FeatureBackups       Feature = 5 // off-site backups
	FeatureEvacuation    Feature = 5 // replicas move off a host before its reboot; see api.Evacuation
	FeatureNATMTU        Feature = 5 // no jumbo frames through NAT
	FeatureReflinks      Feature = 5 // a volume can have a file system of its own
	FeatureDevices       Feature = 5 // services with GPUs or other CDI devices
	FeatureBindCopies    Feature = 5 // a restore creates the directory of a bind mount
	FeatureJobTimeouts   Feature = 5
	FeatureWideCronSteps Feature = 5 // such as */60
	FeatureReleaseCopies Feature = 5 // on a deploy, the leader sets volumes' snapshot schedules, and snapshots first
	FeatureRouteOptions  Feature = 5 // see api.RouteOptions
	FeatureACMEOptions   Feature = 5 // DNS challenges, external account bindings and profiles
	FeatureSecretNames   Feature = 5 // the secrets of a deploy get random names
	FeatureAlerts        Feature = 5
)

// The features of protocol 6.
const (
	FeatureKeptAddresses Feature = 6 // the store records which service or replica last had an IP address
	FeatureStartFirst    Feature = 6 // a replica with a volume may start beside its predecessor
	FeatureHooks         Feature = 6 // compose's post_start and pre_stop
	FeatureRouteChecks   Feature = 6 // the HTTP route options "check" and "forwarded", and maintenance mode
	FeatureFollowData    Feature = 6 // a service that a deploy has pinned to a host is repinned when its volumes move
	FeatureRehearsal     Feature = 6 // a trial restore, without backups, scheduled jobs, alerts or certificate orders
	FeatureStats         Feature = 6 // hosts record their load
	FeatureFastPath      Feature = 6 // overlay packets may skip the hosts' IP stacks
	FeatureStackAlerts   Feature = 6 // alerts and silences for one stack
)

// The features of protocol 7.
const (
	FeatureLastingContainers Feature = 7 // a compose replica keeps its container; see object.Task.Lasting
	FeatureKeptHostnames     Feature = 7 // a compose replica with data keeps its host name; see object.KeptHostname
	FeatureRestoreAs         Feature = 7 // a copy or a backup of a volume is restored under a new name
	FeatureOutsideBlock      Feature = 7 // a rehearsal's containers cannot connect to other machines
	FeatureCopyHandover      Feature = 7 // a host passes the snapshots that it stores on to another
	FeatureOneInterface      Feature = 7 // containers on an overlay may have no interface on the gateway bridge
	FeatureFullBackups       Feature = 7 // an off-site backup has the services' data that has no copies
	FeatureTeams             Feature = 7 // a stack's stored variables, protection, expiry and journal of changes
	FeatureRouteSwitch       Feature = 7 // a route's requests go to the replicas of one release; see object.Task.StandbySince
	FeatureDNSRecords        Feature = 7 // the leader keeps the routes' A and AAAA records
)

// Supports reports whether the node's release has a feature.
func (n Node) Supports(feature Feature) bool { return n.effectiveProtocol() >= int(feature) }

// Outdated reports whether the node's release is too old to work beside this one.
func (n Node) Outdated() bool { return n.effectiveProtocol() < OldestProtocol }

func (n Node) effectiveProtocol() int {
	// A worker writes its own record, and is not trusted. It must not block encryption by claiming a release that had no workers.
	if n.IsWorker() {
		return max(n.Protocol, int(FeatureWorkers))
	}
	return n.Protocol
}

// Require is the version gate: it returns an error unless all nodes support the feature. The error's text begins with subject, such
// as "encryption".
func Require(nodes map[ID]Node, feature Feature, subject string) error {
	var old []string
	for _, n := range nodes {
		if !n.Supports(feature) {
			old = append(old, n.Name)
		}
	}
	if len(old) == 0 {
		return nil
	}

	slices.Sort(old)
	return errdefs.ErrFailedPrecondition.WithMessage(subject + " needs a newer release on every host: upgrade minictl on " +
		strings.Join(old, ", ") + " first")
}
