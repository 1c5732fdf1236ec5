// Package orchestrate plans the tasks of services: scaling, rolling updates, restarts, jobs, and moving tasks off hosts
// that are drained or gone.
//
// Plan is a pure function of the stored objects, the nodes and the time. It keeps no state, so a new leader can take
// over at any point. Planning again on its own result changes nothing. The type plan lists the parts that do the work, all on one
// draft of the result.
//
// A slot is a replica number, or a node for a global service. In the steady state it has one task that is meant to run,
// its head. A task that names the head in Replaces is its successor. With start-first, the head stops only once the
// successor is running, and so receives traffic from all hosts. Sometimes the two cannot overlap: with stop-first, a
// shared volume, a host port or scarce resources. Then the successor is prepared first, including its image, and starts
// once the head has ended. If the preparation fails, the head keeps running.
//
// The tasks of a host that is down may still be running. They keep their desired state, but do not count and are
// replaced at once. If the host returns, a slot briefly has two heads, and the newer one is stopped.
//
// Replicas with data are the exception: package volumebinding says where they may run, and writer.go when. inherit.go passes on
// anonymous volumes. Tasks that share another service's container follow it; see join.go. runs.go has the jobs with a schedule,
// and container.go the tasks that may run again after they have ended. restart.go asks package replica whether a slot goes on. planned.go says
// what a drain and the move of a volume leave running. standby.go has one release at a time serve a service's routes. overlap.go starts
// new replicas together. project.go keeps a compose project's services on one host.
//
// # Why not swarmkit
//
// github.com/moby/swarmkit/v2 offers all of this as a library. Its orchestrators, scheduler, API and memory store add
// 22 MB to an empty program, and 51 modules, half of which minictl uses anyway. It stores its own protobuf types, whose
// conversion from the API types is internal to moby. It keeps timers and counters in memory, which a new leader lacks.
// It has no notion of acknowledged load balancing, local volumes or duplicate tasks. The tests of this package
// simulate years of a cluster's life in seconds.
package orchestrate
