package shim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	bootapi "github.com/containerd/containerd/api/runtime/bootstrap/v1"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/containerd/v2/pkg/shim"
	"github.com/containerd/containerd/v2/pkg/sys"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// containerd runs a shim with the action "start", and expects it to start a second process as the server. To load the
// program only once, the daemon has containerd run a shell script, the launcher. It runs the shim in the background and
// passes the shim's answer on, so that the first process can stay as the server.

// listenerFD is where containerd's server expects its socket. The launcher keeps the number free for it, by passing another file there.
const listenerFD = 3

// cutServe removes the actions "start serve" from a command line. The daemon's launcher adds the second to containerd's call, and
// runs the shim in the background.
func cutServe(args []string) (rest []string, found bool) {
	n := len(args) - 2
	if n < 0 || !slices.Equal(args[n:], []string{"start", "serve"}) {
		return args, false
	}
	return args[:n], true
}

// startInPlace answers containerd's "start", and prepares this process to be the server instead of starting another.
func startInPlace() error {
	input, err := io.ReadAll(os.Stdin)
	if err != nil {
		return fmt.Errorf("read stdin: %w", err)
	}
	var params bootapi.BootstrapParams
	if err := proto.Unmarshal(input, &params); err != nil {
		return fmt.Errorf("decode the parameters: %w", err)
	}

	ctx := namespaces.WithNamespace(context.Background(), params.GetNamespace())
	address, err := shim.CreateSocketAddress(ctx, params.GetSocketDir(), params.GetContainerdGrpcAddress(), params.GetInstanceID(), false)
	if err != nil {
		return err
	}
	if err := listenForTasks(address); err != nil {
		return fmt.Errorf("listen on %s: %w", address, err)
	}

	// As in containerd, the OOM killer prefers a shim to the daemon.
	score, err := sys.GetOOMScoreAdj(os.Getpid())
	if err == nil {
		err = sys.AdjustOOMScore(os.Getpid(), score+1)
	}
	if err != nil {
		return fmt.Errorf("set the OOM score: %w", err)
	}

	// JSON, because the answer passes through a shell's variable. The version is that of containerd's task API.
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"version": 3, "protocol": "ttrpc", "address": address}); err != nil {
		return err
	}
	return detachStdio()
}

// listenForTasks opens the server's socket as listenerFD. Removing the socket file afterwards is left to the daemon,
// because an exiting shim could remove the socket of the container's next run.
func listenForTasks(address string) error {
	if err := shim.RemoveSocket(address); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	listener, err := shim.NewSocket(address)
	if err != nil {
		return err
	}
	listener.SetUnlinkOnClose(false)
	defer listener.Close()

	file, err := listener.File()
	if err != nil {
		return err
	}
	defer file.Close()
	return unix.Dup3(int(file.Fd()), listenerFD, unix.O_CLOEXEC)
}

// detachStdio redirects stdio to /dev/null, because the launcher and containerd wait for EOF on these pipes.
func detachStdio() error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()

	for _, fd := range []int{unix.Stdin, unix.Stdout, unix.Stderr} {
		if err := unix.Dup3(int(null.Fd()), fd, 0); err != nil {
			return err
		}
	}
	return nil
}
