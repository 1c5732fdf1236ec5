package migrate

import "context"

// addStopReasons gives a code to the reasons for stopping a task that the planner used to recognize by their text.
func addStopReasons(ctx context.Context, c Cluster) error {
	codes := map[string]string{
		"it keeps failing on this host, so another is tried": "never-worked",
		"it failed before it could take over":                "failed-to-take-over",
		"another host does not give up its address":          "address-held",
	}
	return editTrees(ctx, c.Store, "task/", func(task jsonTree) {
		if code := codes[task.text("why")]; code != "" {
			task["stopsFor"] = code
		}
	})
}
