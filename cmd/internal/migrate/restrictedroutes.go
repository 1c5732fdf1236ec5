package migrate

import "context"

// revealRestrictedRoutes moves routes with auth or allow back to the usual label. Protocols 5 to 7 stored them under another, so that
// a host which knew no such options would serve none of the service's routes.
//
// Only services were stored that way. But a leader of protocol 4 could copy the label into tasks and releases.
func revealRestrictedRoutes(ctx context.Context, c Cluster) error {
	const usual, hidden = "io.minictl.routes", "io.minictl.routes-restricted"

	return editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) {
		labels := spec.at("Labels")
		if routes, exists := labels[hidden]; exists {
			labels[usual] = routes
			delete(labels, hidden)
		}
	})
}
