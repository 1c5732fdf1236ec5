package migrate

import (
	"context"
	"strconv"
	"strings"
)

// countEarlierExits gives the rollouts that are under way their counts of earlier exits. They had a list of ID/COUNT, in which a task
// that had ended with its only exit had no count.
func countEarlierExits(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "stack-course/", func(plan jsonTree) {
		entries, _ := plan["Earlier"].([]any)
		delete(plan, "Earlier")
		if len(entries) == 0 {
			return
		}

		counts := jsonTree{}
		for _, entry := range entries {
			text, _ := entry.(string)
			id, digits, _ := strings.Cut(text, "/")
			count, _ := strconv.Atoi(digits)
			counts[id] = max(count, 1)
		}
		plan["EarlierExits"] = counts
	})
}
