package migrate

import (
	"context"
	"strings"
)

// addWaitCodes gives a code to the tasks that wait for their host's answer. A leader before protocol 4 wrote only the text. The planner
// works out all other codes anew, but needs this one to end the wait.
func addWaitCodes(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "task/", func(task jsonTree) {
		if task.text("waitsFor") == "" && strings.HasPrefix(task.text("waiting"), "its host does not take it up") {
			task["waitsFor"] = "answer"
		}
	})
}
