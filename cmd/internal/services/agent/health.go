package agent

import (
	"strings"
	"unicode"

	"github.com/moby/moby/api/types/container"
)

// lastOutput returns the end of a health check's last output, as one line of plain text.
func lastOutput(h *container.Health) string {
	if len(h.Log) == 0 {
		return ""
	}

	const maxOutput = 300 // characters; a report of the failure must have room for the program's own lines
	words := strings.FieldsFunc(h.Log[len(h.Log)-1].Output, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	output := []rune(strings.Join(words, " "))
	if len(output) > maxOutput {
		return "…" + string(output[len(output)-maxOutput:])
	}
	return string(output)
}

// logEpilogue ends the log of a stopped container with the output of the health check and the hooks that have failed. That may hold a
// password, so it belongs with the container's other output, and not in the task's status, which every manager stores.
func (r *runner) logEpilogue(o observed) {
	if o.healthOutput != "" {
		r.epilogue = append(r.epilogue, "minictl: the health check failed: "+o.healthOutput)
	}
	for _, line := range r.epilogue {
		if err := r.a.cfg.Crashes.AppendToLog(r.container, line); err != nil {
			r.a.log.Warn("cannot add to a replica's log", "task", r.id, "container", r.container, "err", err)
		}
	}
	r.epilogue = nil
}
