package failure

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestExitsOfARemovedContainerAreNotShown(t *testing.T) {
	for isRemoved, want := range map[bool]int{false: 2, true: 0} {
		var task swarm.Task
		task.Labels = map[string]string{api.LabelExits: api.TaskExits{Count: 2, Err: "it has ended", Removed: isRemoved}.Label()}
		if got := ExitsToShow(task).Count; got != want {
			t.Errorf("removed is %v: got %d exits, want %d", isRemoved, got, want)
		}
	}
}
