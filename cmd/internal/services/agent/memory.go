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

// stackMemoryToReport returns object.Storage.StackMemory, given its last value. It ignores small changes too.
func (a *Agent) stackMemoryToReport(last map[string]int64) map[string]int64 {
	if a.cfg.Memory == nil || a.cfg.StackMemory == nil {
		return nil
	}
	_, total := a.cfg.Memory()
	present := a.cfg.StackMemory()

	var change int64
	for stack, inUse := range present {
		change += max(inUse-last[stack], last[stack]-inUse)
	}
	if change <= object.MemoryStep(total) && len(present) == len(last) {
		return last
	}
	return present
}
