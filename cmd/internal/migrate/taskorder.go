package migrate

import "context"

// codeTaskOrders turns the flag of a task that may start on its predecessor's storage into the code of that order. Nothing depends on
// the codes of the other tasks.
func codeTaskOrders(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "task/", func(task jsonTree) {
		if task["startsFirst"] == true {
			task["order"] = "start-first-unless-database"
		}
		delete(task, "startsFirst")
	})
}
