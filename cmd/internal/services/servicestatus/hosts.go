package servicestatus

// WasOn reports whether a node has the replica, or had it just before its newest task.
func (r Replica) WasOn(nodeID string) bool {
	for _, task := range r.tasks[:min(len(r.tasks), 2)] {
		if task.Host() == nodeID {
			return true
		}
	}
	return r.nodeID == nodeID
}
