// Package services documents the packages that implement replicated services. It has no code of its own, only tests
// that run them together in simulated clusters. Package api defines their terms.
//
//	replica        the life cycle of a replica: its runs, its state, and the rules for restarts; pure
//	object         the stored objects (services, tasks, secrets, configs) and who may write them
//	access         what a worker may know and change of them
//	control        docker's API for those objects: validates requests and writes them to the store
//	schedule       chooses a task's host; pure
//	volumebinding  ties replicas to their local volumes; pure
//	projecthost    says on which host a compose project runs; pure
//	naming         says whose a name is that several stacks have on a network; pure
//	orchestrate    plans the tasks: replicas, updates, restarts, jobs; pure
//	leadership     runs the leader's loops, on a context that ends with the leadership
//	leader         runs the planner on the cluster's leader and commits its changes
//	agent          runs this host's tasks as containers and reports their status
//	probe          requests a route's URL from replicas, to see whether they answer
//	prefetch       copies each service's image to a second host ahead of need
//	inuse          says who needs a volume or an image, before a host prunes it
//	rejoin         says which replicas a rejoin stops, before and afterwards
//	stack          keeps applications and their releases; its subpackages plan, check and execute each change of one
//	imagegc        moves this host's tags with the stacks' releases, and removes the images that they no longer need
//	servicestatus  counts the replicas that serve, and says why others do not; pure
//	verdict        decides whether a change to a service has succeeded or failed; pure
//	files          mounts secrets and configs into a task's container
//	template       expands placeholders such as {{.Task.Slot}}
//	oneoff         creates containers like a service's replicas, for compose run
//	logs           merges the logs of tasks from all hosts
//	logarchive     keeps the logs of this host's replicas after their containers are removed
//	exitlog        keeps the exits of this host's replicas that nobody has asked for, with their last lines
//
// On `service create`, control writes service/ID. The leader sees the key and calls orchestrate, which creates the
// tasks and has schedule place them. One transaction commits them. Each agent creates the containers of its own tasks.
// Once a container is healthy, the agent adds it to the service's DNS name, address and ports on all live hosts. The
// task counts as running only after they have acknowledged that.
//
// Stopping a task reverses this. It is withdrawn from all live hosts, its connections drain, and only then does it get
// the stop signal. That is why an update loses no requests.
package services
