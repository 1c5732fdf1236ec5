package agent

// logEpilogue ends the log of a stopped container with the output of the health check and the hooks that have failed. That may hold a
// password, so it belongs with the container's other output, and not in the task's status, which every manager stores.
func (r *runner) logEpilogue(o observed) {
	if o.healthLine != "" {
		r.epilogue = append(r.epilogue, o.healthLine)
	}
	for _, line := range r.epilogue {
		if err := r.a.cfg.Crashes.AppendToLog(r.container, line); err != nil {
			r.a.log.Warn("cannot add to a replica's log", "task", r.id, "container", r.container, "err", err)
		}
	}
	r.epilogue = nil
}
