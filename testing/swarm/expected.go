package swarm

// documented says how rows of the manual show in many steps. A pattern counts only while its row is there.
var documented = map[string][]pattern{
	"Images": {
		where(`.*\.(Image|image\.old|image\.new)`, `app:\d`, `app:\d@sha256:ID`), // the log tells which one runs
		where(`.*\.Placement`, `\{\}`, `\{\}`),
		where(`.*\.Placement\.Platforms\.\w+`, nothing, anything),
	},
	"The name of a service without replicas": {
		where(`dns\.idle`, anything, `NOERROR\(service .*`),
	},
	"Replicas on a host that is down": {
		where(`degraded\.(Running|Desired)Tasks`, `\d+`, `\d+`),
	},
	"The `ingress` network": {
		where(`task\.NetworksAttachments\.ingress\..*|service\.Endpoint\.VirtualIPs\.Addr`, anything, nothing),
		where(`service\.Endpoint\.VirtualIPs\.NetworkID`, `ID of ingress`, nothing),
		where(`log\.unattached\.stdout\.resolver`, `nameserver 127\.0\.0\.11|options ndots:0`, `nameserver 192\.168\.66\.1`),
	},
	"Overlays": {
		where(`.*\.Attachable`, `false`, `true`),
		where(`.*\.vxlanid_list`, `\d+`, nothing),
		where(`network\.Scope`, `swarm`, `global`),
	},
	"A macvlan, ipvlan or bridge network of the scope `swarm`": {
		where(`(network|task\.NetworksAttachments)\.perhost\.(.*\.)?(IPAM|IPAMOptions|Options|Addresses)(\..*)?`, zero, anything),
		where(`service\.Endpoint\.VirtualIPs\.NetworkID`, `ID of .*-(lan|bridges)`, nothing),
		where(`dns`, `NOERROR\(10\.77\.9\.N\)`, `NOERROR\((service|task of) perhost-pihole\)`),
	},
	"The networks `host` and `bridge` in a service's spec": {
		where(`.*\.Networks\.Target|service\.Endpoint\.VirtualIPs\.NetworkID`, `ID`, `host|bridge`),
		where(`task\.NetworksAttachments\.predefined\..*`, anything, nothing),
	},
	"`UpdateStatus` is `updating`": {
		where(`event\.service\.update\.updatestate\.new`, nothing, `updating`),
	},
	"`service inspect` of a job": {
		where(`defaults\.job\.(Update|Rollback)Config\.\w+`, anything, nothing),
	},
	"`inspect` of a replica's container": {
		where(`container\.HostConfig\.Mounts\.\w+`, nothing, `true|bind|/run/(secrets|minictl/tasks)/.*`),
		where(`container\.HostConfig\.NetworkMode`, `default|.*-lan|.*-bridges`, `bridge|ID of .*`),
		where(`container\.Config\.StopTimeout`, nothing, `\d+`),
	},
	"An image's `VOLUME`": {
		where(`container\.HostConfig\.Mounts\.Source`, nothing, `ID`),
	},
	"Logs without options": {
		where(`container\.HostConfig\.LogConfig\.Config\.max-(file|size)`, nothing, `5|10m`),
	},
	"OOM scores": {
		where(`container\.HostConfig\.OomScoreAdj`, nothing, `-?800`),
	},
	"Log drivers": {
		where(`node\.Description\.Engine\.Plugins\.Name`, `awslogs|fluentd|gcplogs|gelf|logentries|splunk`, `none`),
	},
	"A stack's overlay": {
		where(`.*\.Labels\.io\.minictl\.workers`, nothing, `false`),
	},
	"Managers": {
		where(`node\.ManagerStatus\.Addr`, `.*:2377`, `.*:7946`),
	},
}

// incidental lists what makes no difference to a client.
var incidental = []pattern{
	// Two Swarms would differ in these, too.
	where(`.*\.Version\.Index|task\.Slot|task\.Status\.ContainerStatus\.PID`, `\d+`, `\d+`),
	where(`node\.Description\.(TLSInfo\..*|Engine\.EngineVersion)|node\.ManagerStatus\.Leader`, anything, anything),

	// Docker has added these since the version under comparison.
	where(`network.*\.EnableIPv4|.*\.Privileges\.NoNewPrivileges|container\.HostConfig\.MaskedPaths`, nothing, anything),

	// Two ways to write that nothing is set.
	where(`container\..*|network(\.perhost)?\.(Containers|Labels|Options)|.*\.Network\.Spec\.Labels`, zero, zero),
	where(`container\.HostConfig\.Isolation`, `default`, nothing),

	// minictl fills in what Swarm leaves out, from elsewhere in the same document or from the request.
	where(`service\.Endpoint\.Spec`, `\{\}`, nothing),
	where(`service\.Endpoint\.Spec\.Mode|task\.Spec\.Runtime|.*\.Network\.Spec\.IPAMOptions\..*|.*\.Mounts\.Consistency`, nothing, anything),

	// Swarm allocates addresses in a second write, which follows a creation as an update.
	where(`event\.(service|network)\.allocate\.name`, anything, nothing),
}
