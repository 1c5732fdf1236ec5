package migrate

import "context"

// markDeferredStarts records which services compose create has left for compose start. Before protocol 7, that showed only in a service
// that was created stopped, and never updated.
func markDeferredStarts(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		isStopped := service.at("spec", "Labels").text("io.minictl.stopped") == "true"
		isAsCreated := service.text("updated") == service.text("created")
		if isStopped && isAsCreated && service["restoredAsFinished"] != true {
			service["startDeferred"] = true
		}
	})
}
