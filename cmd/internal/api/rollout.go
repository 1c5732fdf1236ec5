package api

import (
	"net/netip"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"
)

// StackClaim is the body of PUT /cluster/stacks/NAME/claim. A claim is a lock: it keeps two deploys of a stack apart, and
// protects the images and volumes that a deploy is about to use from pruning. It expires unless renewed within ClaimLasts.
type StackClaim struct {
	Token  string // chosen by the client
	Holder string // describes the client to other clients that wait for the claim
	Renew  bool   `json:",omitempty"` // fail unless the claim still holds
	DeployNeeds
	// Host is the one that a new project has been given. The daemon sets it; see StackHostRequest.
	Host string `json:",omitempty"`
}

// StackHostRequest is the body of POST /cluster/stacks/NAME/host. It describes a project that is about to be deployed.
type StackHostRequest struct {
	// Token is that of the stack's claim. Without it, other new projects do not count this one.
	Token    string `json:",omitempty"`
	Services []swarm.ServiceSpec
	Builder  string // the ID of the host that builds and pulls the images
}

// StackHost is the response to a StackHostRequest.
type StackHost struct {
	Host string `json:",omitempty"` // a host name; empty if no host takes replicas
}

// StackClaimResponse is the response to a StackClaim.
type StackClaimResponse struct {
	Holder string `json:",omitempty"` // the other client that holds the claim; empty if the claim was granted
	// WaitsFor is set beside Holder if an operation comes first. It is as in OperationResponse.
	WaitsFor string `json:",omitempty"`
}

// ClaimLasts is how long a claim outlives a client that was killed.
const ClaimLasts = 20 * time.Second

// StackDeploy is the body of POST /cluster/stacks/NAME/releases.
type StackDeploy struct {
	Token string `json:",omitempty"` // of the claim; a dry run needs none

	// Spec is the new release. Services of the stack that it lacks stay as they are, unless Remove names them.
	Spec   *ReleaseSpec `json:",omitempty"`
	Remove []string     `json:",omitempty"`
	// Source is what Spec was made from. It is stored with the release, also if no service changes.
	Source *ProjectSource `json:",omitempty"`
	// To is the release that is repeated if there is no Spec. 0 is the last that succeeded before the latest.
	To int `json:",omitempty"`
	// KeepFiles names the volumes of relative mounts for which a rollback does not ask for the earlier files.
	KeepFiles []string `json:",omitempty"`
	// Recreate names services that get new replicas even if nothing has changed.
	Recreate []string     `json:",omitempty"`
	Limits   DeployLimits `json:",omitzero"`

	StackData

	Author string `json:",omitempty"`
	Revision

	// Expires makes a new stack a preview, or changes a preview's StackPolicy.Lifetime.
	Expires time.Duration `json:",omitempty"`
	// VariablesVersion is that of the StackVariables from which Spec was made. It is required if the stack has any.
	VariablesVersion *uint64 `json:",omitempty"`
	// LocalVariables has the names of the variables that an env_file of the client has supplied, by service.
	LocalVariables map[string][]string `json:",omitempty"`
	// DeclaredNetworks are the services' networks that are not external.
	DeclaredNetworks []string `json:",omitempty"`
	// NewOverlays are those of them that the client has yet to create as overlays, each with the subnets that its files give.
	NewOverlays map[string][]swarm.IPAMConfig `json:",omitempty"`
	// DeclaredBuilds are the images that the files can build. Spec has only those that are built already.
	DeclaredBuilds []string `json:",omitempty"`
	// Hazards are those that only the client can see. They count like the StackPlan's.
	Hazards []string `json:",omitempty"`

	ShownNotes []uint32 `json:",omitempty"` // replaces those of the Stack, unless it is empty

	DryRun        bool          `json:",omitempty"`
	SkipCopy      bool          `json:",omitempty"` // see StackPlan.CopyFirst
	PruneNetworks bool          `json:",omitempty"` // remove the networks that no kept release needs
	Timeout       time.Duration `json:",omitempty"`
	// Auth holds the X-Registry-Auth values, by service.
	Auth map[string]string `json:",omitempty"`
}

// StackCheck is what stack deploy is about to write, one object after another. Its networks and secrets may not exist yet.
type StackCheck struct {
	Services      []swarm.ServiceSpec
	Secret        *swarm.SecretSpec `json:",omitempty"` // one at a time, because all together may be too large for a request
	Config        *swarm.ConfigSpec `json:",omitempty"` // likewise
	Schedules     []ScheduleChange  `json:",omitempty"`
	SwitchStorage bool              `json:",omitempty"`
	Prune         bool              `json:",omitempty"` // the stack's other services are removed first

	// DeclaredNetworks are the services' networks that are not external.
	DeclaredNetworks []string `json:",omitempty"`

	// Auth holds the X-Registry-Auth values, by service.
	Auth map[string]string `json:",omitempty"`
}

// StackPlan is the response to a StackDeploy.
type StackPlan struct {
	Steps []PlanStep
	Empty []string   `json:",omitempty"` // the volumes that will start empty
	Notes []string   `json:",omitempty"`
	Ports []OpenPort `json:",omitempty"`
	// Host is the project's, if the release first starts the project or moves services there. Only a dry run on several hosts sets it.
	Host string `json:",omitempty"`
	// SubnetSizes has the prefix length for each of StackDeploy.NewOverlays that needs a larger IPv4 subnet than the usual one.
	SubnetSizes map[string]int `json:",omitempty"`
	// EditedVolumes stand for relative mounts, and are to get other files.
	EditedVolumes []string `json:",omitempty"`
	// CopyFirst has the volumes that are copied before the first step, because the release may change their data.
	CopyFirst []string `json:",omitempty"`
	// Schedules are the changes that the cluster makes at the end of the rollout.
	Schedules []ScheduleChange `json:",omitzero"`
	// Refusals are the reasons why the release cannot be deployed. Without DryRun they are an error.
	Refusals []string `json:",omitempty"`
	// Hazards say what the release would undo or endanger. They do not repeat those of the request.
	Hazards []string `json:",omitempty"`
	// Warnings say what else the release takes away. They refuse nothing.
	Warnings []string `json:",omitempty"`
	// Unconfirmed has the names of stacks that the hazards need, and the ConfirmHeader lacks. Without DryRun they are an error.
	Unconfirmed []string `json:",omitempty"`
	// Lifetime is set if the stack is a preview.
	Lifetime time.Duration `json:",omitempty"`
	// RollbackTo is the number of the release that a rollback repeats.
	RollbackTo int `json:",omitempty"`
	// Behind is an earlier rollout that only has to be verified. This deploy would supersede it, so a client lets it end first.
	Behind *StackRollout `json:",omitempty"`
	// Rollout deploys the release. After a dry run it is set only if the rollout is already under way, or if there is
	// nothing to do, in which case the rollout has ended.
	Rollout *StackRollout `json:",omitempty"`
}

// OpenPort is a published port that other machines can reach.
type OpenPort struct {
	swarm.PortConfig
	Service     string
	Address     netip.Addr `json:",omitzero"`  // set if the port is open on that address only
	Public      netip.Addr `json:",omitzero"`  // one of the internet's addresses that lead to the port, if one is known
	New         bool       `json:",omitempty"` // the plan opens it
	PrivateOnly bool       `json:",omitempty"` // see IsPrivateOnly
}

// StackSecrets is the body of POST /cluster/stacks/NAME/secret-names.
type StackSecrets struct{ Secrets []StackSecret }

// StackSecret describes a secret that a deploy needs.
type StackSecret struct {
	Name     string // as the client proposes it, with a suffix after the last dot
	Labels   map[string]string
	Template string        `json:",omitempty"` // the driver
	Digest   digest.Digest // of the content
}

// Refused returns the message for a stack that cannot be deployed.
func Refused(stack string, refusals []string) string {
	return stack + " cannot be deployed, and nothing was changed:\n  " + strings.Join(refusals, "\n  ")
}

// PlanStep is what a rollout does with one service.
type PlanStep struct {
	Service          string
	Action           Action
	Image            string
	Why              []string `json:",omitempty"`
	ReplacesReplicas bool     `json:"Renews,omitempty"` // the replicas are replaced, and not only more or fewer
}

// Action is the verb of a PlanStep.
type Action string

// The actions.
const (
	ActionKeep    Action = "keep"
	ActionCreate  Action = "create"
	ActionUpdate  Action = "update"
	ActionRestart Action = "restart" // the same spec, with new replicas, or with the stopped ones started
	ActionReplace Action = "replace" // removed and created, because a service's mode cannot change
	ActionRemove  Action = "remove"

	// The remaining actions are those of a StackOperation.
	ActionStart Action = "start" // also for a restart, and for scaling
	ActionStop  Action = "stop"
	ActionDown  Action = "down" // remove the service, and wait until its replicas have ended
	ActionSkip  Action = "skip" // neither run nor wait for a one-shot service
)

// StackRollout is the progress of a rollout, in which the leader changes a stack's services: either to match a release, or for a
// StackOperation. The State of an operation that has succeeded is ReleaseDeployed.
type StackRollout struct {
	ID      string
	Release int // the release's number
	State   ReleaseState

	// Verb, Stacks and Report are set only for an operation. No other change of the Stacks begins before its end.
	Verb   Verb         `json:",omitempty"`
	Stacks []string     `json:",omitempty"`
	Report []ReportLine `json:",omitempty"`

	Services []ServiceProgress `json:",omitempty"`
	Undone   []ServiceProgress `json:",omitempty"` // the progress of the rollback
	Copying  []string          `json:",omitempty"` // the volumes that have to be copied before the first step
	// Ready is set once all replicas are ready. The rollout goes on while updates are verified.
	Ready bool `json:",omitempty"`
	// Switched is set once the rollout is Ready, has replaced replicas, and none of the old ones gets new visitors.
	Switched bool `json:",omitempty"`
	// CanRollBack is set if a failure would undo changes, even once the rollout is Ready.
	CanRollBack bool `json:",omitempty"`

	Warnings  []string `json:",omitempty"`
	Error     string   `json:",omitempty"` // if the State is deployed, of services that the plan has not touched
	UndoError string   `json:",omitempty"`
	// DataWarnings are those of the Warnings that say what a rollback does not undo.
	DataWarnings []string `json:",omitempty"`
	// Upgraded names the services with data that get another pulled image, so that stack rollback would be a downgrade.
	Upgraded []string `json:",omitempty"`
	// Kept names the services that the rollback has left alone for the sake of their data. The DataWarnings say why.
	Kept []string `json:",omitempty"`
}

// ServiceProgress is how far a rollout has come with one service.
type ServiceProgress struct {
	Service string
	Action  Action
	Status  string `json:",omitempty"` // in a few words
	Begun   bool   `json:",omitempty"`
	Done    bool   `json:",omitempty"`
	// Routine is set for a status that every good deploy passes through.
	Routine bool `json:",omitempty"`

	Failure *ServiceFailure `json:",omitempty"`
}

// ServiceFailure says why a service has failed.
type ServiceFailure struct {
	Why string
	// Host and Log are those of the replica that failed last, if one has. They are kept because a rollback may remove it.
	Host string `json:",omitempty"`
	Log  string `json:",omitempty"`
	// SealedLog takes the place of Log in the cluster's store, because a program may print a password as it fails.
	SealedLog []byte `json:",omitempty"`
}
