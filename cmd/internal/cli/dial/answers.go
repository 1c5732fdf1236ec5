package dial

import (
	"context"
	"os/exec"
	"strings"
	"time"

	"github.com/docker/cli/cli/connhelper/ssh"
)

// sshFailure is ssh's own exit code. Any other comes from the remote command.
const sshFailure = 255

// AnswersSSH reports whether a machine answers at an ssh address, even if only to refuse the login. It uses the user's ssh
// configuration, which may name a jump host, and asks the user nothing.
func AnswersSSH(ctx context.Context, address string) bool {
	spec, err := ssh.ParseURL(address)
	if err != nil {
		return false
	}
	// A shared connection may be from before the outage, and hang.
	args, err := sshArgs(spec, []string{"-o", "BatchMode=yes", "-o", "ConnectTimeout=5", "-o", "ControlPath=none"}, "true")
	if err != nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ssh", args...)
	cmd.WaitDelay = time.Second       // for a jump host's ssh
	output, _ := cmd.CombinedOutput() // the exit code tells

	// The code is negative if ssh is missing, or was killed.
	if code := cmd.ProcessState.ExitCode(); code != sshFailure {
		return code >= 0
	}
	said := string(output)
	return isDenied(&sshError{said}) || strings.Contains(said, "Host key verification failed")
}

// ContextLogins returns the ssh addresses of the contexts whose own host is a node.
func ContextLogins(nodeID string) (addresses []string) {
	all, _ := Contexts().List() // the caller has other sources
	for _, c := range all {
		if record := readRecord(c); record.NodeID == nodeID {
			addresses = append(addresses, withoutSocket(record.Endpoint))
		}
	}
	return addresses
}
