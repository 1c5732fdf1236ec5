// Package object defines the service objects in the cluster's store: users' specs, the leader's tasks, and the
// statuses that hosts report.
//
// Each object has designated writers, so that hosts do not undo each other's work:
//
//   - The API of any host writes a Service, Secret or Config, conditional on its revision. When it changes a spec, it
//     resets Update and Job in the same write. From then on the leader writes those two, and Spec on a rollback.
//   - Only the leader writes a Task. The exception is the removal of a service, which sets Desired to remove in the
//     same write, because a client that removes a stack removes its networks next. So is an update that starts stopped
//     replicas, which sets Displaced. Another is a restart, which sets Restart.
//   - Only a task's host writes its Status. Within one Run, the State only advances; see Rank.
//   - Only a host writes its Storage. The leader writes a Binding, except when a user moves, chooses or removes a volume.
//     Those writes are all conditional on its revision.
//
// Specs are stored in docker's API types, so that a client gets back what it sent, including unused fields.
package object

import (
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Service is a set of identical containers in the cluster, with the names and ports that reach them.
type Service struct {
	ID      string    `json:"id"`
	Created time.Time `json:"created"`
	Updated time.Time `json:"updated"`
	// Serial is above that of all services that existed when this one was created.
	Serial uint64 `json:"serial,omitempty"`
	// NameClaims cover the names of Spec, and those that Previous had.
	NameClaims []NameClaim `json:"nameClaims,omitempty"`

	Spec    swarm.ServiceSpec `json:"spec"`
	Options Options           `json:"-"` // of Spec; see SetSpec
	// Version increases with each new spec. Tasks record the version that they were created from.
	Version uint64 `json:"version"`
	// Previous is the spec before the last update, for a rollback; nil: none.
	Previous *swarm.ServiceSpec `json:"previous,omitempty"`
	// BeforeContent is what a rollback led to before the last update, if that was a `secret update` or `config update`.
	BeforeContent *RollbackTarget `json:"beforeContent,omitempty"`
	// Abandoned holds the bindings to directories that the last update has ended. They apply again if that update fails and is rolled back.
	Abandoned []Binding `json:"abandoned,omitempty"`

	// Endpoint holds the assigned virtual IPs and published ports.
	Endpoint Endpoint `json:"endpoint"`
	// PreviousEndpoint is the endpoint that went with Previous.
	PreviousEndpoint *Endpoint `json:"previousEndpoint,omitempty"`

	Update *swarm.UpdateStatus `json:"update,omitempty"`
	Job    *swarm.JobStatus    `json:"job,omitempty"`
	Runs   Runs                `json:"runs,omitzero"` // of a scheduled job

	// Stopped is set while no replica is to run. It is no part of the spec, so a rollback leaves it alone. The API shows it as
	// api.LabelStopped.
	Stopped bool `json:"stopped,omitempty"`
	// PreStartOf is set if the service stands for a pre_start hook. It names the hook's service as the compose file does. The API shows it
	// as api.LabelPreStartOf.
	PreStartOf string `json:"preStartOf,omitempty"`
	// StartDeferred is set if the last update came with api.ServiceOptions.DefersStart.
	StartDeferred bool `json:"startDeferred,omitempty"`
	// RestoredAsFinished is set if the service comes from a backup, and had done its work. A backup has no tasks that would show that.
	RestoredAsFinished bool `json:"restoredAsFinished,omitempty"`

	// Baseline has the routes that answered before the last update. While that update lasts, new replicas must answer them.
	Baseline map[string]RouteAnswer `json:"routeAnswers,omitempty"`

	// Rebalance requests that the replicas be spread evenly. The API sets it, and the leader clears it when done.
	Rebalance bool `json:"rebalance,omitempty"`
	// Evacuate is the ID of a node that the replicas should leave if they can. It is set and cleared in the same way.
	Evacuate string `json:"evacuate,omitempty"`
	// MoveTo is the ID of a node that should get one of the replicas. It is set and cleared in the same way.
	MoveTo string `json:"moveTo,omitempty"`

	// Resolved is the last image reference that the daemon pinned from a tag. While the spec has it, a forced update
	// resolves the tag again.
	Resolved string `json:"resolved,omitempty"`
	// Inferred are the platforms that the daemon added to a spec that had none. The API leaves them out, because tools compare
	// a service with what they sent.
	Inferred []swarm.Platform `json:"inferred,omitempty"`
	// PreviousInferred is that for the previous spec. An update stores it even if it is empty.
	PreviousInferred []swarm.Platform `json:"previousInferred,omitzero"`

	// Auth is the X-Registry-Auth value for pulling the image; see OpenAuth. The API never returns it.
	Auth         string `json:"auth,omitempty"`
	PreviousAuth string `json:"previousAuth,omitempty"`

	Rev store.Revision `json:"-"` // of the key: docker's Version.Index
	// Since is where the current spec first appeared. Readers fill it in, and writes that keep the spec carry it on.
	Since SpecRevision `json:"since,omitzero"`
}

// Endpoint has the virtual IPs and the ports that a service was assigned for Spec.
type Endpoint struct {
	Spec       swarm.EndpointSpec
	Ports      []api.ServicePort         `json:",omitempty"`
	VirtualIPs []swarm.EndpointVirtualIP `json:",omitempty"`
}

// SpecRevision is the first revision known to hold a version of a service's spec.
type SpecRevision struct {
	Version uint64         `json:"version"`
	Rev     store.Revision `json:"rev"`
}

// setRev records the revision at which the service was read.
func (s *Service) setRev(rev store.Revision) {
	s.Rev = rev
	if s.Since.Version != s.Version || s.Since.Rev > rev { // revisions can start over in another store
		s.Since = SpecRevision{Version: s.Version, Rev: rev}
	}
}

// HasMoveRequest reports whether the leader has yet to finish a request to move replicas.
func (s *Service) HasMoveRequest() bool { return s.Rebalance || s.Evacuate != "" || s.MoveTo != "" }

// SameSpecAt reports whether a client that read the service at rev saw its current spec.
func (s *Service) SameSpecAt(rev store.Revision) bool { return s.Since.Rev <= rev && rev <= s.Rev }

// Addresses returns the service's virtual addresses on a network, IPv4 first.
func (s *Service) Addresses(networkID string) (out []netip.Addr) {
	for _, vip := range s.Endpoint.VirtualIPs {
		if vip.NetworkID == networkID {
			out = append(out, vip.Addr.Addr())
		}
	}
	return out
}

// Task is a replica's place on one host with one spec, as planned by the leader. Package replica describes its life.
type Task struct {
	ID      string    `json:"id"`
	Service string    `json:"service"` // ID
	Name    string    `json:"name"`    // of the service, when the task was made
	Created time.Time `json:"created"`

	// Slot is the replica number, from 1. It is 0 for a global service.
	Slot int `json:"slot,omitempty"`
	// Node is the assigned host. Waiting tells users why there is none, or why the task does not start there, and WaitsFor
	// tells programs.
	Node     string `json:"node,omitempty"`
	Waiting  string `json:"waiting,omitempty"`
	WaitsFor Wait   `json:"waitsFor,omitempty"`
	// For is the only eligible host of a global service's pending task; see Host.
	For string `json:"for,omitempty"`

	Spec    swarm.TaskSpec `json:"spec"`
	Options Options        `json:"-"`       // of Spec
	Version uint64         `json:"version"` // the Service.Version of Spec
	// Release is the api.Release.ID of the stack's release under which the task was created, if any.
	Release string `json:"release,omitempty"`
	// DuringDeploy is set if the stack was being deployed at that time.
	DuringDeploy bool `json:"duringDeploy,omitempty"`
	// Labels are the service's, for clients that ask for a stack's tasks after its services have gone.
	Labels map[string]string `json:"labels,omitempty"`
	// Endpoint is a copy of the service's.
	Endpoint Endpoint `json:"endpoint"`
	Routed   Routed   `json:"routed,omitzero"`
	// StandbySince is set while another release serves the routes. It is by the leader's clock.
	StandbySince time.Time `json:"standbySince,omitzero"`
	// PreviousImage is the last other image that has served before this task's. Only a service with api.LabelAssets has it.
	PreviousImage string `json:"previousImage,omitempty"`
	// HasAssets is set if the task runs again in a container that has got that image's assets before.
	HasAssets bool `json:"hasAssets,omitempty"`

	// Desired is ready (created but not started), running, complete (for jobs), shutdown or remove.
	Desired swarm.TaskState `json:"desired"`
	// Replaces is the ID of the predecessor, which stops once this task runs. If this task is desired ready, the
	// predecessor stops first. Delay is the minimum time from Created to the start.
	Replaces string        `json:"replaces,omitempty"`
	Delay    time.Duration `json:"delay,omitempty"`
	// ReplacesPortless is set if the predecessor had Status.Portless when this task was created.
	ReplacesPortless bool `json:"replacesPortless,omitempty"`
	// Why is the leader's reason for stopping the task, unless a user caused it. Lost is set if its host was removed or
	// stayed down, so that no final status will come.
	Why  string `json:"why,omitempty"`
	Lost bool   `json:"lost,omitempty"`
	// StopsFor is the code of Why, if later plans depend on it.
	StopsFor StopReason `json:"stopsFor,omitempty"`

	// Displaced is set if the task was stopped with its service, to get it off a volume or a host, or to keep it with a container
	// that it shares. It is replaced whatever its restart policy says.
	Displaced bool `json:"displaced,omitempty"`
	// Joined holds the containers that its options name as service:NAME, by that name.
	Joined map[string]Joined `json:"joined,omitempty"`

	// Volumes holds the identities of the task's bound volumes, by name. Its host starts it on no others.
	Volumes map[string]string `json:"volumes,omitempty"`
	// Inherits is what the task takes over if it runs on that host. Its assignment to another host clears the field.
	Inherits Inheritance `json:"inherits,omitzero"`
	// Addresses holds the addresses that the replica keeps from task to task, by network ID; see KeptAddress.
	Addresses map[string][]netip.Addr `json:"addresses,omitempty"`
	// TakesNamesAddress is how the planner asks the leader to fill in Addresses for a replica without data, when it assigns the task.
	TakesNamesAddress bool `json:"-"`
	// Hostname is the host name that the replica keeps from task to task; see KeptHostname. Without it, the spec or the engine decides.
	Hostname string `json:"hostname,omitempty"`
	// Remote names the volumes that the slot's tasks have had on a server. A host that lacks one would make a local one.
	Remote []string `json:"remote,omitempty"`
	// SoleWriter is set if the task must not run beside another of its replica, and Gated until it has been told to start.
	SoleWriter bool `json:"soleWriter,omitempty"`
	Gated      bool `json:"gated,omitempty"`
	// Order is the leader's decision whether the task starts before its predecessor stops. Only the successor of a task that was
	// still meant to run has it.
	Order updateorder.Order `json:"order,omitempty"`
	// Failures counts by node how the slot's tasks have failed since one last ran well.
	Failures map[string]int `json:"failures,omitempty"`
	// Attempts is the restart policy's count at the start of Run.
	Attempts replica.Attempts `json:"attempts,omitzero"`

	// Restart asks the leader to stop the task and to let it run again, whatever its restart policy. The leader clears it.
	Restart bool `json:"restart,omitempty"`
	// OutlastsHost is the service's replica.Rules.OutlastsHost, which can change without a new task.
	OutlastsHost bool `json:"outlastsHost,omitempty"`
	// Run is the Status.Run that the leader has last permitted the task after an end, or 0. FirstRun is the first with the present Version.
	Run      int `json:"run,omitempty"`
	FirstRun int `json:"firstRun,omitempty"`
	// DeployRun is the latest Status.Run that has begun while the stack was being deployed. It does not wait for a back-off.
	DeployRun int `json:"deployRun,omitempty"`
	// RestartCause says why the task had ended before Run. It is empty if the task was Displaced, or a user has started it.
	RestartCause replica.Cause `json:"restartCause,omitempty"`
	// Retired is set once a task that has ended will not run again. Its host then removes the container.
	Retired bool `json:"retired,omitempty"`
	// HistoryFrom is the oldest Renewal.Run whose container stays in the history. The task's host removes the containers before it.
	HistoryFrom int `json:"historyFrom,omitempty"`

	// Iteration is the run of a job that it belongs to.
	Iteration *swarm.Version `json:"iteration,omitempty"`

	Rev    store.Revision `json:"-"` // of the key
	Status Status         `json:"-"` // State is empty until the host reports
}

// SharesStorage reports whether the task is to start on its predecessor's storage before that stops, even as a SoleWriter. Its host
// has the last word: see Status.StopsFirst.
func (t *Task) SharesStorage() bool { return t.Order == updateorder.StartFirstUnlessDatabase }

// Inheritance names the anonymous volumes that an earlier task of a replica has on one host.
type Inheritance struct {
	Node    string            `json:"node"`
	Volumes map[string]string `json:"volumes"` // as in Status.Anonymous
}

// Wait is the code of what a task waits for.
type Wait string

// What tasks wait for.
const (
	WaitHost        Wait = "host"        // one that suits and has room
	WaitData        Wait = "data"        // its volumes, or their host
	WaitHold        Wait = "hold"        // the end of a move or a restore of its volumes
	WaitJoined      Wait = "joined"      // a container that it joins or that joins it, or its host
	WaitPredecessor Wait = "predecessor" // to end
	WaitAnswer      Wait = "answer"      // of the host that it is assigned to
)

// StopReason is the code of why the leader has stopped a task.
type StopReason string

// The reasons that later plans depend on. A failing task that keeps its container does not end by itself.
const (
	StopNeverWorked      StopReason = "never-worked"
	StopFailedToTakeOver StopReason = "failed-to-take-over"
	StopAddressHeld      StopReason = "address-held"
)

// Text returns the reason as Task.Why has it.
func (r StopReason) Text() string {
	switch r {
	case StopNeverWorked:
		return "it keeps failing on this host, so another is tried"
	case StopFailedToTakeOver:
		return "it failed before it could take over"
	case StopAddressHeld:
		return "another host does not give up its address"
	}
	return string(r)
}

// Status is a task's state as reported by its host.
type Status struct {
	Node    string          `json:"node"`
	State   swarm.TaskState `json:"state"`
	Message string          `json:"message,omitempty"`
	Err     string          `json:"err,omitempty"`
	Time    time.Time       `json:"time"` // by the host's clock
	// Cause says why a task in a final State has ended. Err has the words for that. If that is an exit, Exits has the run.
	Cause replica.Cause `json:"cause,omitempty"`
	// Started is when the task first reached the running state since Task.Run began, by the host's clock; or zero.
	Started time.Time `json:"started,omitzero"`

	Container string `json:"container,omitempty"` // ID
	PID       int    `json:"pid,omitempty"`
	ExitCode  int    `json:"exitCode,omitempty"`
	// SecondServer is set while the task cannot start, because another container runs the same server on its files.
	SecondServer bool `json:"secondServer,omitempty"`
	// AwaitsAddress is set while the task cannot start, because another host has yet to give up its address.
	AwaitsAddress bool `json:"awaitsAddress,omitempty"`
	// StopsFirst says why the host has vetoed Task.Order, as in "runs PostgreSQL". The predecessor must then stop.
	StopsFirst string `json:"stopsFirst,omitempty"`
	// Down is set while a task in the state running does not serve, and says why. It is being stopped, is paused or
	// unhealthy, or its container has ended and there was no leader to tell.
	Down string `json:"down,omitempty"`
	// Paused is set if that is because a user has paused its container.
	Paused bool `json:"paused,omitempty"`
	// Closed are the routed ports on which a task that serves does not listen.
	Closed []uint16 `json:"closed,omitempty"`
	// Anonymous holds the names of the volumes that the task's successor inherits, by their targets. It is set once the task has run.
	Anonymous map[string]string `json:"anonymous,omitempty"`
	// OOM tells of the container's processes that the kernel has killed for lack of memory.
	OOM OOMKills `json:"oom,omitzero"`

	// Run numbers the task's starts from 0. Each restart begins another, with an earlier State.
	Run int `json:"run,omitempty"`
	// Renewal has brought Container, and Earlier are the containers before it, oldest first. Only Swarm's rules renew containers.
	Renewal Renewal            `json:"renewal,omitzero"`
	Earlier []EarlierContainer `json:"earlier,omitempty"`
	// Attempts is the restart policy's count at the start of a run that the host has begun.
	Attempts replica.Attempts `json:"attempts,omitzero"`
	// These three are as in replica.Life.
	ExitCount      int           `json:"exitCount,omitempty"`
	Exits          []replica.Run `json:"exits,omitempty"`
	UnhealthySince time.Time     `json:"unhealthySince,omitzero"`
	// Portless is set while the task runs, and its container listens on no port that another one could reach.
	Portless bool `json:"portless,omitempty"`
	// ReadyByAge is set while the task runs, if it counts as ready only because it has run for the monitor period without opening a port.
	ReadyByAge bool `json:"readyByAge,omitempty"`
	// StartRequested is set if a user wants to start the container of a task that has ended. It holds the Service.Version
	// at that time.
	StartRequested uint64 `json:"startRequested,omitempty"`

	Ports    []swarm.PortConfig `json:"ports,omitempty"`    // of host mode
	Networks []Attached         `json:"networks,omitempty"` // where the container is reached

	Rev store.Revision `json:"-"` // of the key
}

// OOMKills records the kernel's kills in one container.
type OOMKills struct {
	Count int `json:"count,omitempty"` // since the container's last start
	// Times says when the host noticed the last few, oldest first. Kills that it noticed together have one entry.
	Times []time.Time `json:"times,omitempty"`
	// StackLimit is the memory limit of the container's stack, in bytes, if that has caused the last kill.
	StackLimit int64 `json:"stackLimit,omitempty"`
}

// Attached is a task's container on one network.
type Attached struct {
	Network   string   `json:"network"`   // ID
	Addresses []string `json:"addresses"` // in CIDR notation
}

// Secret is an encrypted file for tasks.
type Secret struct {
	ID      string           `json:"id"`
	Created time.Time        `json:"created"`
	Updated time.Time        `json:"updated"`
	Spec    swarm.SecretSpec `json:"spec"` // without Data
	Sealed  []byte           `json:"sealed"`

	Rev store.Revision `json:"-"`
}

// Config is an unencrypted file for tasks.
type Config struct {
	ID      string           `json:"id"`
	Created time.Time        `json:"created"`
	Updated time.Time        `json:"updated"`
	Spec    swarm.ConfigSpec `json:"spec"`

	Rev store.Revision `json:"-"`
}
