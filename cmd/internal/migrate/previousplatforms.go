package migrate

import "context"

// recordPreviousPlatforms adds previousInferred, the platforms that the daemon had added to a service's previous spec. Without that field,
// a rollback took them to be those of the present spec.
func recordPreviousPlatforms(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		if service["previous"] != nil && service["previousInferred"] == nil && service["inferred"] != nil {
			service["previousInferred"] = service["inferred"]
		}
	})
}
