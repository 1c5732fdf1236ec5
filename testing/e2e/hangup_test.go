package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// The settings come from a pipe, which holds the program at the first step of its start.
func TestEarlyHangupEndsNoDaemon(t *testing.T) {
	t.Parallel()
	h := lab.New(t).Client("server")
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	const script = `cd "$1" && rm -f pipe && mkfifo pipe || exit
		"$0" $2 --config-file pipe --data-root "$1/data" &
		{ kill -HUP $!; echo '{"colour": 1}'; } >pipe
		wait $!`
	for _, command := range []string{"daemon", "daemon --halt", "witness"} {
		_, message, code := h.Run(t.Context(), "sh", "-c", script, program, h.Dir(), command)
		if code != 1 || !strings.Contains(message, "colour") {
			t.Errorf("%s did not read its settings: exit code %d, %s", command, code, message)
		}
	}
}
