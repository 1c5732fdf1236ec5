package migrate

import "context"

// moveHooksOutOfSpecs turns the label io.minictl.deploy.pre-start-of into a field of the service. Releases and plans have the API's form
// of a spec, and keep the label.
func moveHooksOutOfSpecs(ctx context.Context, c Cluster) error {
	const label = "io.minictl.deploy.pre-start-of"
	return editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		labels := service.at("spec", "Labels")
		if parent := labels.text(label); parent != "" {
			service["preStartOf"] = parent
			delete(labels, label)
		}
		delete(service.at("previous", "Labels"), label)
	})
}
