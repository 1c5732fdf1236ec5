// Package replica is the life cycle of a service's replicas. It is pure, and gives the only answers to three questions: does a
// replica serve (Life.Serves), has it failed since (Life.FailuresSince), and does it restart, and when (Rules.Restart)?
//
// A task is a replica's place on one host with one spec. It has numbered runs, and each run ends with a Cause.
//
// The host begins the next run after an exit, if the Rules keep the container (Rules.HostRestartsAfter). It reports any other end to
// the leader, who knows whether the replica has started elsewhere meanwhile. The leader then permits the task another run, or replaces
// the task. While there is no leader, the host begins every run. Both ask Rules.Restart, so they agree.
package replica
