// Package planning makes and checks the plan for a change of a stack, and judges how far its rollout has come. It reads only its
// arguments, and writes nothing to the cluster. Package stack defines the terms.
//
//	state.go                     the cluster at one moment, which is the input of all the rest
//	target.go, plan*.go          the steps to a release; diff*.go says what changes
//	operation_steps.go           the steps of compose's verbs
//	conflicts.go, data*.go       the reasons to refuse a plan: clashes with other services, and lost access to data
//	hazards*.go                  the changes that a user has to confirm
//	start.go                     what is stored for the leader
//	rollout.go, *_progress.go    which steps may begin, and whether the rollout has failed
//	rollback*.go                 what goes back after a failure
//	gc.go                        the secrets, configs and networks that nothing needs any more
package planning
