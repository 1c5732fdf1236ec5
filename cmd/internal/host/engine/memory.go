package engine

import (
	"os"
	"strconv"
	"strings"
)

// MemoryTotal returns the machine's memory in bytes.
func MemoryTotal() int64 {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) >= 2 && f[0] == "MemTotal:" {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			return kib << 10
		}
	}
	return 0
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
