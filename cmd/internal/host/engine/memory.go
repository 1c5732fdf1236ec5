package engine

import "github.com/prometheus/procfs"

// MemoryTotal returns the machine's memory in bytes.
func MemoryTotal() int64 {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	info, err := proc.Meminfo()
	if err != nil || info.MemTotalBytes == nil {
		return 0
	}
	return int64(*info.MemTotalBytes) //nolint:gosec // a machine's memory
}

// OOMKills returns how many processes of a running container the kernel has killed for lack of memory since its start.
func (in *Inspector) OOMKills(id string) int {
	c, err := in.containers.Find(id)
	if err != nil {
		return 0
	}
	if task := c.Task(); task != nil {
		return task.OOMKills()
	}
	return 0
}

// StackLimitReached returns the memory limit of a container's stack if that explains the container's last kill, and otherwise 0.
func (in *Inspector) StackLimitReached(id string) int64 {
	c, err := in.containers.Find(id)
	if err != nil {
		return 0
	}
	if status := c.Status(); status.OOMKilled {
		return status.StackLimit
	}
	if task := c.Task(); task != nil {
		return task.StackLimitReached()
	}
	return 0
}
