package failure_test

import (
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/clitest"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
)

// The log is printed even if the user has just interrupted the command.
func TestLastWordsAreText(t *testing.T) {
	d := clitest.Start(t)
	d.Handle("GET /tasks/t/logs", clitest.JSON(200, clitest.Frame(1, "\x1b[3")+clitest.Frame(2, "1moops\a")))
	cl, err := client.New(client.WithHost(d.Host))
	if err != nil {
		t.Fatal(err)
	}

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()

	var out strings.Builder
	failure.Report(interrupted, cl, &out, "web", swarm.Task{ID: "t", Status: swarm.TaskStatus{State: swarm.TaskStateFailed, Err: "\x1b[2Jbad"}})
	if got := out.String(); !strings.HasSuffix(got, "bad\noops\n") || strings.Contains(got, "\x1b") {
		t.Errorf("%q", got)
	}
}
