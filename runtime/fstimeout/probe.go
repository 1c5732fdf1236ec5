package fstimeout

import (
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

// ProbeProgram is the name under which a program must call ProbeMain.
const ProbeProgram = "minictl-probe"

const pathFlag = "--path="

// probe returns once a path's server has answered another process. It does not matter what the answer is, and if no process can be
// started, the caller's own call is still limited.
func probe(path string) {
	// A program that forgets to call ProbeMain stumbles over the flag, rather than doing its usual work.
	_ = (&exec.Cmd{Path: "/proc/self/exe", Args: []string{ProbeProgram, pathFlag + path}, Dir: "/"}).Run()
}

// ProbeMain is the process that asks a server. The kernel may answer stat from its cache, but not statfs.
func ProbeMain() {
	path := strings.TrimPrefix(os.Args[1], pathFlag)
	_, _ = os.Stat(path)
	_ = unix.Statfs(path, &unix.Statfs_t{})
}
