package object

// Docker's labels on a task's container.
const (
	LabelTask        = "com.docker.swarm.task"
	LabelTaskID      = "com.docker.swarm.task.id"
	LabelTaskName    = "com.docker.swarm.task.name"
	LabelNode        = "com.docker.swarm.node.id"
	LabelService     = "com.docker.swarm.service.id"
	LabelServiceName = "com.docker.swarm.service.name"
)

// LabelStack names the stack that a service or its container belongs to.
const LabelStack = "com.docker.stack.namespace"
