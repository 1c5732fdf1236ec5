package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// Binding says which host's instance of a local volume a replica runs on. It is a minictl extension.
type Binding struct {
	Service  string // name
	Replica  string // db.1
	Volume   string // a name, or the path of a directory
	VolumeID string // empty until the host has created the volume
	Node     string // name
	NodeID   string
	Status   string // Bound, or a few words on why the replica does not use it
}

// IsDirectory reports whether the binding is to the source of a bind mount.
func (b Binding) IsDirectory() bool { return strings.HasPrefix(b.Volume, "/") }

// Bound is the status of a Binding that is in use.
const Bound = "bound"

// ServiceRemoved is the status of a Binding whose volume waits for the next service of that name.
const ServiceRemoved = "service removed"

// Rollout is an element of the response of GET /cluster/rollouts: a service, and how far the replicas of that very spec have come.
// It is a minictl extension.
type Rollout struct {
	Service swarm.Service
	ReplicaCount
}

// ReplicaCount counts the replicas of a service's present spec. A global service wants none on a host that takes no new tasks.
// A scheduled job wants none at all, because nobody waits for its runs.
type ReplicaCount struct {
	Wanted    int
	Started   int // replicas whose container has started at some time
	Running   int // replicas that run and serve; a job's replicas do not count
	Completed int
	// Stopped is set if a replica has ended without completing, and nothing will start it again.
	Stopped bool
	// StopUnconfirmed is set beside Stopped if each such replica only counts as ended because its host is down.
	StopUnconfirmed bool `json:",omitempty"`
	// Awaited is the ID of a task that is on its way, if any: one that finds no host, or else the oldest.
	Awaited string
	// Refusal is set if a host does not start a replica, because another container runs the same server on its files. It says which.
	Refusal string `json:",omitempty"`
	// StopsFirst says why a host has not obeyed the order start-first in the last update, as in "runs PostgreSQL".
	StopsFirst string `json:",omitempty"`
	// Portless is set if a running replica listens on no port; see LabelDefaultOrder.
	Portless bool `json:",omitempty"`
	// ServesOutdated is set while a replica with an earlier spec still gets new visitors.
	ServesOutdated bool `json:",omitempty"`
	// Unhealthy says why a replica that runs on fails its health check, or is "".
	Unhealthy string `json:",omitempty"`
	// StartingOnData is set while a replica with data is on its first start, has not been ready yet, and no predecessor serves in its
	// place. It may be importing or migrating that data, so minictl must not stop it unless a user says so.
	StartingOnData bool `json:",omitempty"`
	// KeepsContainers is set if ServiceOptions.StartStopped starts the replicas that have ended in the containers that they have.
	KeepsContainers bool `json:",omitempty"`
	// StartDeferred is set while the service is stopped because of ServiceOptions.DefersStart.
	StartDeferred bool `json:",omitempty"`
	// HasFinished is set if the service is stopped, and had done its work before. It may have had another spec then, as before a rollback.
	HasFinished bool `json:",omitempty"`
	// UnpauseCommand is set if a replica is missing because a user has paused it.
	UnpauseCommand string `json:",omitempty"`
	// Restarts maps the ID of each task that replaces an exited task to the reason for the restart.
	Restarts map[string]string
	// OOMKills says when the kernel last killed a process of a replica for lack of memory, by the ID of its newest task.
	OOMKills map[string]time.Time `json:",omitempty"`
}

// HasAllReplicas reports whether every replica serves or has done its work.
func (c ReplicaCount) HasAllReplicas() bool { return c.Running+c.Completed >= c.Wanted }

// BindRequest is the body of POST /services/{id}/bind.
type BindRequest struct {
	Slot  int // 0 if the service has one replica, or one on each host
	Node  string
	Empty bool // the node may lack the volumes
}

// ServiceOptions are the parameters of service create and update.
type ServiceOptions struct {
	RegistryAuth     string // the X-Registry-Auth header, for the hosts that pull
	RegistryAuthFrom string // where an update without RegistryAuth takes it from: spec or previous-spec
	Rollback         string // "previous" restores the spec from before the last update
	Silence          []Code // the warnings to leave out
	// StartStopped lets an update also start the replicas that have ended, whatever their restart policy.
	StartStopped bool
	// SwitchStorage lets the replicas start without data that the new spec takes away from them. A deploy has asked its user before.
	SwitchStorage bool
	// DefersStart is set by a deploy that leaves the service stopped, as compose create does. No request can set it.
	DefersStart bool `json:"-"`
	// UndoesRollout is set by the automatic rollback of a deploy. No request can set it.
	UndoesRollout bool `json:"-"`
}

// Docker's limits for services, secrets and configs.
const (
	MaxServiceName = 63 // what fits into a DNS label
	MaxObjectName  = 64 // of a secret or a config

	// The sizes are in bytes, and exclusive.
	MaxSecret = 500 << 10
	MaxConfig = 1000 << 10
)

// What a config with LabelArchive may unpack to. Each replica keeps its own copy in memory.
const (
	MaxArchiveSize    = 64 << 20
	MaxArchiveEntries = 10_000
)

// LabelStack is docker's label on all that belongs to a stack.
const LabelStack = "com.docker.stack.namespace"

// LabelServiceID is docker's label on the container of a replica.
const LabelServiceID = "com.docker.swarm.service.id"

// LabelStackImage is docker's label for a service's image as the stack's files name it.
const LabelStackImage = "com.docker.stack.image"

// LabelComposeService on a container names its service in a compose file. The images that docker compose builds have it too.
const LabelComposeService = "com.docker.compose.service"

// Docker compose's labels for a container's project, and for one of docker compose run.
const (
	LabelComposeProject = "com.docker.compose.project"
	LabelComposeOneOff  = "com.docker.compose.oneoff"
)

// LabelOwnNames is a container label. If it is "true", names work as in compose: a replica resolves its service's names to its own
// addresses, and while no other replica is ready, it is reached from its start.
const LabelOwnNames = "io.minictl.own-names"

// LabelRunOptions is the container label of a service that holds its RunOptions as JSON. As a label, they survive updates by
// clients that know only Swarm's fields.
const LabelRunOptions = "io.minictl.run-options"

// RunOptions are the settings of docker run that Swarm's services lack. The fields that are set apply on top of the service's
// own. They are a minictl extension.
type RunOptions struct {
	// Name is the container's name. It needs a single replica.
	Name string `json:",omitempty"`
	// Config has Domainname and ExposedPorts. An Entrypoint or Cmd of one empty string clears the image's.
	Config *container.Config `json:",omitempty"`
	// HostConfig has Privileged, Devices, ShmSize, Tmpfs and the like. PortBindings open only on the replica's host.
	// NetworkMode, PidMode and IpcMode also take service:NAME, and VolumesFrom takes service:NAME[:ro].
	HostConfig *container.HostConfig `json:",omitempty"`
	// Endpoints holds fixed addresses and priorities, by the name of one of the service's networks. An address needs a single replica.
	Endpoints map[string]*network.EndpointSettings `json:",omitempty"`
	// PostStart has the commands that run in the container after its start. Each has Cmd, Env, User, WorkingDir and Privileged.
	PostStart []Hook `json:",omitempty"`
	// PreStop has those that run before it gets its stop signal.
	PreStop []Hook `json:",omitempty"`
	// VolumeFiles lists the volumes that stand for relative mounts, each with the files that it must have. Deploys set it.
	VolumeFiles map[string]VolumeFiles `json:",omitempty"`
}

// Hook is a command that runs in a replica's container, like an exec.
type Hook struct {
	Cmd        []string
	Env        []string `json:",omitempty"`
	User       string   `json:",omitempty"`
	WorkingDir string   `json:",omitempty"`
	Privileged bool     `json:",omitempty"`
}

// RunOptionsOf decodes a spec's options, and refuses unknown fields. Config and HostConfig are never nil.
func RunOptionsOf(spec swarm.TaskSpec) (o RunOptions, err error) {
	if c := spec.ContainerSpec; c != nil && c.Labels[LabelRunOptions] != "" {
		d := json.NewDecoder(strings.NewReader(c.Labels[LabelRunOptions]))
		d.DisallowUnknownFields()
		if err = d.Decode(&o); err == nil {
			if _, end := d.Token(); !errors.Is(end, io.EOF) {
				err = errors.New("text follows the JSON object")
			}
		}
	}

	o.Config = cmp.Or(o.Config, &container.Config{})
	o.HostConfig = cmp.Or(o.HostConfig, &container.HostConfig{})
	return o, err
}

// LabelMayComplete is a container label. If it is "true", a replica that exits with 0 and is not restarted has done its work, as in
// compose. Otherwise it fails an update and counts as missing, as in Swarm.
const LabelMayComplete = "io.minictl.may-complete"

// LabelArchive marks a config whose data is a gzipped tar archive. A service gets it unpacked, as a read-only directory.
const LabelArchive = "io.minictl.archive"

// LabelEmpty marks a secret or config that has no data. Without it docker's API refuses one.
const LabelEmpty = "io.minictl.empty"
