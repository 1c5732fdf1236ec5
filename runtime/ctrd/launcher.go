package ctrd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/minictl/minictl/runtime/atomicfile"
)

// launcherScript stands between the embedded containerd and the shim. containerd runs a shim's program with "start", which starts
// it again as the server, and once more with "delete" when the server has exited. A shell loads in a fraction of the shim's time, so
// with this script the shim is loaded only as the server, and to clean up after a server that was killed.
//
// The empty for loop leaves the last argument in $action. For "start", the added argument "serve" makes the shim print
// its address, detach from its output, and stay on as the server. Stdin is passed through descriptor 3, because a shell
// gives a background command /dev/null; this also reserves that number for the shim's socket. For "delete", the file
// deleted.json in the task's directory shows that the shim has deleted the task cleanly, so nothing is left to do.
const launcherScript = `#!/bin/sh
shim='%s'
for action; do :; done

case $action in
start)
	exec 3<&0
	result=$(GOMAXPROCS=1 exec "$shim" "$@" serve <&3 &)
	[ -n "$result" ] && printf %%s "$result"
	;;
delete) [ -s deleted.json ] || exec "$shim" "$@" ;;
*) exec "$shim" "$@" ;;
esac
`

// writeLauncher writes a shim's launcher into dir, and returns the program that containerd should run.
func writeLauncher(ctx context.Context, dir, shim string) (string, error) {
	if !hasSilentShell(ctx) {
		return shim, nil
	}

	path := filepath.Join(dir, filepath.Base(shim)+".sh")
	script := fmt.Sprintf(launcherScript, strings.ReplaceAll(shim, `'`, `'\''`))
	if old, err := os.ReadFile(path); err == nil && string(old) == script {
		return path, nil
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	return path, atomicfile.WriteMode(path, []byte(script), 0o700)
}

// hasSilentShell reports whether /bin/sh runs and prints nothing by itself. containerd takes all of the launcher's output for the
// shim's answer, and bash warns of a locale that is not installed.
func hasSilentShell(ctx context.Context) bool {
	out, err := exec.CommandContext(ctx, "/bin/sh", "-c", ":").CombinedOutput()
	return err == nil && len(out) == 0
}
