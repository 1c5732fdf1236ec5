package api

import (
	"cmp"
)

// StackOperation is the body of POST /cluster/operations. An operation is a change of a stack's services that is no new release,
// such as compose stop. The cluster's leader executes it as a StackRollout, so it goes on without its client.
type StackOperation struct {
	Stack string // empty for services outside of stacks
	Verb  Verb
	// Services are the full names of the services to change. Those that do not exist are left out.
	Services []string
	// Named are the Services that the user has named. Of the one-shot services, only these run.
	Named []string `json:",omitempty"`
	// DependsOn orders the Services. They stop and are removed in the reverse order.
	DependsOn map[string][]Dependency `json:",omitempty"`

	Replicas map[string]uint64 `json:",omitempty"` // for VerbScale, by service
	Host     string            `json:",omitempty"` // for VerbMove
	// IgnoresExits lets a service count as done once its replicas have started. The client judges their exits.
	IgnoresExits bool     `json:",omitempty"`
	Removal      *Removal `json:",omitempty"` // for VerbDown
	DryRun       bool     `json:",omitempty"`
}

// Verb says what a StackOperation does with each of its services.
type Verb string

// The verbs. All but the first two also start a service that is stopped.
const (
	VerbStop    Verb = "stop"
	VerbDown    Verb = "down"
	VerbResume  Verb = "resume"  // no more than that
	VerbStart   Verb = "start"   // also start the replicas that have ended
	VerbRestart Verb = "restart" // restart the replicas one at a time, in their containers if they keep those
	VerbRenew   Verb = "renew"   // give the replicas new containers of the same image, in a rolling update
	VerbScale   Verb = "scale"
)

// VerbMove brings one replica of each service that runs to a host. Its volumes must be there already.
const VerbMove Verb = "move"

// VerbUpdateContent is the verb of the operations that the leader begins for `secret update` and `config update`.
const VerbUpdateContent Verb = "secret or config update"

// EndsReplicas reports whether the verb leaves no replica running.
func (v Verb) EndsReplicas() bool { return v == VerbStop || v == VerbDown }

// Describe names the change of a stack or a service, as in "the stop of shop". A rollout without a verb is a deploy.
func (v Verb) Describe(name string) string {
	return "the " + string(cmp.Or(v, "deploy")) + " of " + name
}

// Removal says what VerbDown removes after the services.
type Removal struct {
	// All removes the whole stack: all of its services, and its releases, secrets, configs, networks and schedules of copies.
	All     bool             `json:",omitempty"`
	OneOffs bool             `json:",omitempty"` // with All, also the containers of compose run
	Images  []string         `json:",omitempty"`
	Volumes *VolumeSelection `json:",omitempty"`
	// SkipCopy takes no last copy of the Volumes that the user has copied before.
	SkipCopy bool `json:",omitempty"`
}

// OperationResponse is the response to a StackOperation. One of its fields is set.
type OperationResponse struct {
	// Rollout is the operation's progress. After a dry run it has ended, and says what would be done.
	Rollout *StackRollout `json:",omitempty"`
	// WaitsFor names the change that comes first, as in "the deploy of shop". The client repeats its request.
	WaitsFor string `json:",omitempty"`
}

// ReportLine is something that an operation has done after its services, as in "Network shop_default" and "Removed".
type ReportLine struct {
	Subject string `json:",omitempty"` // without one, Text is a whole sentence
	Text    string
}

// IsOneShot reports whether the service is a job, or has done its work.
func (r Rollout) IsOneShot() bool {
	return IsJob(r.Service.Spec) || r.HasFinished || r.HasCompleted()
}

// HasCompleted reports whether all replicas have done their work with the service's present spec.
func (r Rollout) HasCompleted() bool {
	// Of a stopped service, Wanted counts only the replicas that have completed.
	wanted := uint64(r.Wanted)
	switch mode := r.Service.Spec.Mode; {
	case mode.Replicated != nil && mode.Replicated.Replicas != nil:
		wanted = *mode.Replicated.Replicas
	case mode.ReplicatedJob != nil && mode.ReplicatedJob.TotalCompletions != nil:
		wanted = *mode.ReplicatedJob.TotalCompletions
	}
	return r.Completed > 0 && uint64(r.Completed) >= wanted
}
