package agent

import "github.com/minictl/minictl/cmd/internal/services/object"

// memoryToReport returns object.Storage.MemoryInUse, given its last value. It ignores small changes, because each change of the host's
// report is a write to the cluster's store.
func (a *Agent) memoryToReport(last int64) int64 {
	if a.cfg.Memory == nil {
		return 0
	}
	inUse, total := a.cfg.Memory()
	if last != 0 && max(inUse-last, last-inUse) <= object.MemoryStep(total) {
		return last
	}
	return inUse
}
