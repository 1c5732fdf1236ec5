package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// TestSSH reaches a daemon from a machine that has nothing but an ssh key for its host: both clients, streams included.
func TestSSH(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, laptop := start(t, l, "host1"), l.Client("laptop")
	const port = "2222"
	bin := sshd.Start(t, l, h, port)
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	path := "PATH=" + bin + ":" + os.Getenv("PATH")
	for _, client := range []string{program, "docker"} {
		run := func(input string, args ...string) (out, errs string, code int) {
			ctx, cancel := context.WithTimeout(t.Context(), patient)
			defer cancel()
			return laptop.RunInput(ctx, input, slices.Concat([]string{"env", path, client, "--config", t.TempDir(), "-H", "ssh://root@" + h.Addr().String() + ":" + port}, args)...)
		}

		for _, c := range []struct {
			input, want string
			args        []string
			code        int
		}{
			{"", "box\n", []string{"run", "--name", "box", "--hostname", "box", "busybox", "hostname"}, 0},
			{"there and back\n", "there and back\n", []string{"run", "-i", "--rm", "busybox", "cat"}, 0},
			{"", "", []string{"run", "--rm", "busybox", "sh", "-c", "exit 7"}, 7},
			{"", "box\n", []string{"ps", "-a", "--format", "{{.Names}}"}, 0},
			{"", "box\n", []string{"rm", "box"}, 0},
		} {
			out, errs, code := run(c.input, c.args...)
			if code != c.code || out != c.want {
				t.Errorf("%s %v over ssh: %d %q %s", filepath.Base(client), c.args, code, out, errs)
			}
		}
	}

	_, errs, code := laptop.Run(t.Context(), "env", path, program, "-H", "ssh://nobody@"+h.Addr().String()+":"+port, "ps")
	wantMatch(t, "a stranger: "+itoa(code), errs, `^minictl: cannot reach the minictl daemon at ssh://nobody@.*: .*Permission denied`)
}
