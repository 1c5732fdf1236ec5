package engine

import (
	"bufio"
	"strings"
	"testing"

	"github.com/minictl/minictl/runtime/logs"
)

// Docker's CLI wants to know of each piece of a task's line whose it is, and takes the container's word for nothing of it.
func TestEachPieceOfATasksLineSaysWhose(t *testing.T) {
	t.Parallel()
	const task = "com.docker.swarm.task.id"
	f := framer{details: true, task: map[string]string{task: "t1"}}
	var out strings.Builder
	w := bufio.NewWriter(&out)
	for _, line := range []string{"a ", "b\n"} {
		if err := f.write(w, logs.Entry{Stream: logs.Stdout, Line: []byte(line), Attrs: map[string]string{task: "forged", "x": "y z"}}); err != nil {
			t.Fatal(err)
		}
	}

	w.Flush()
	const head = "\x01\x00\x00\x00\x00\x00\x00\x24" + task + "=t1,x=y+z "
	if got, want := out.String(), head+"a "+head+"b\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
