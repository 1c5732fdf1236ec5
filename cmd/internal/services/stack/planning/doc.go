// Package planning makes the plan for a change of a stack, and judges how far its rollout has come. It reads only its
// arguments, and writes nothing to the cluster. Package stack defines the terms.
//
//	state.go                     the cluster at one moment, which is the input of all the rest
//	target.go, plan*.go          the steps to a release; diff*.go says what changes
//	operation_*.go               the steps of compose's verbs, and of secret update
//	conflicts.go                 clashes with other services, which refuse a plan
//	names.go                     the names that other stacks have too
//	start.go                     what is stored for the leader
//	rollout.go                   which steps may begin, and whether the rollout has failed
//	rollback*.go                 what goes back after a failure
//	gc.go                        the secrets, configs and networks that nothing needs any more
package planning
