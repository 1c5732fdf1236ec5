package migrate

import (
	"context"
	"errors"
	"regexp"
	"slices"
)

// protectFailureLogs takes what failed replicas have printed out of the plain text of stacks and tasks, because it may hold a password.
// Earlier leaders stored a replica's last lines unencrypted, and before protocol 5 errors quoted the health check's output.
func protectFailureLogs(ctx context.Context, c Cluster) error {
	quotedCheck := regexp.MustCompile(`(task: non-zero exit \(\d+\): )?dockerexec: unhealthy container(: .*)?`)

	var sealErr error
	err := editTrees(ctx, c.Store, "stack/", func(stack jsonTree) {
		for _, release := range stack.list("Releases") {
			if text := release.text("Error"); text != "" {
				release["Error"] = quotedCheck.ReplaceAllString(text, "its health check failed")
			}
		}

		rollout := stack.at("Rollout")
		for _, progress := range slices.Concat(rollout.list("Services"), rollout.list("Undone")) {
			failure := progress.at("Failure")
			if failure.text("Log") == "" {
				continue
			}
			sealed, err := c.Sealer.Seal([]byte(failure.text("Log")))
			if err != nil {
				sealErr = err
				continue
			}
			failure["SealedLog"] = sealed
			delete(failure, "Log")
		}
	})
	if err := errors.Join(err, sealErr); err != nil {
		return err
	}

	checkOutput := regexp.MustCompile(`(?s)(dockerexec: unhealthy container): .*`)
	return editTrees(ctx, c.Store, "task-status/", func(status jsonTree) {
		if text := status.text("err"); text != "" {
			status["err"] = checkOutput.ReplaceAllString(text, "$1")
		}
	})
}
