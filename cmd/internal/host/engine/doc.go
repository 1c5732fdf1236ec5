// Package engine runs containers: it implements docker's container commands on top of the runtime, and takes running
// containers over after a restart of the daemon. A container's record and its locks are in package inventory, its
// networks in package endpoints.
//
// [New] builds one type for each job. A type uses only types above it in this list:
//
//   - mounter prepares binds, volumes' subpaths and shared memory.
//   - userCache looks up the user of a container's process.
//   - [Logs] reads, measures and archives logs.
//   - [StackCgroups] keeps each stack's containers within the stack's limits.
//   - taskBuilder turns a container's spec into a task.
//   - [Execs] runs commands in running containers, and connects to their ports.
//   - [HealthChecker] runs health checks.
//   - [Creator] creates containers.
//   - [Lifecycle] starts, pauses, stops, restarts and removes containers.
//   - [Commands] is the Lifecycle as users see it, who may also start and stop the containers of services' replicas.
//   - [Restorer] takes over the containers of an earlier daemon.
//   - [Editor] renames, updates and unlinks containers.
//   - [Inspector] implements inspect, ps, top and stats.
//   - [Attacher] connects clients to containers' streams.
//   - [Filesystems] implements cp, export, diff and commit.
//   - [TrialRunner] tests whether containers start on this host.
//   - [OCIRuntimes] reports which OCI runtimes are in use.
//
// The order of locks is a container's Op, then Execs.mu, then execution.mu. No lock is taken under userCache.mu or
// TrialRunner.mu, and no Op under StackCgroups.locks.
// Only [Lifecycle.Freeze] holds the Op of several containers, and it locks in the order of the IDs.
//
// A step that fails reverts its changes with a context of its own, so a client that disconnects leaves nothing behind.
package engine
