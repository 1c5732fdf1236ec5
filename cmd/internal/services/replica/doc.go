// Package replica is the life cycle of a service's replicas. It is pure, and gives the only answers to three questions: does a
// replica serve (Life.Serves), has it failed since (Life.FailuresSince), and does it restart, and when (Rules.Restart)?
//
// A task is a replica's place on one host with one spec. It has numbered runs, and each run ends with a Cause.
//
// The host restarts, and the leader places and replaces. After a container's exit, its host begins the next run, in the same container
// or a new one (Rules.KeepsContainer). It reports any other end to the leader, such as a reboot or a container that cannot be started,
// because the replica may belong elsewhere by then. So it does with a job, whose runs the leader counts, and if a new container would
// need another spec or host. The leader then permits the task another run, or replaces the task. While there is no leader, the host begins
// every run but a job's. Both ask Rules.Restart, so they agree.
package replica
