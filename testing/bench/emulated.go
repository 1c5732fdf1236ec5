package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/minictl/minictl/testing/machine"
)

// onKernel has this program do its work in an emulated machine, on another kernel and with the same programs and files. It is
// many times slower there: what is counted means the same as here, what is timed does not.
func onKernel(ctx context.Context, kernel string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	root, err := os.Getwd()
	if err != nil {
		return err
	}

	if kernel, err = filepath.Abs(kernel); err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "bench-machine")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	programs := []string{self, "busybox", "runc", "nft", "ip"}
	for _, p := range []string{"bin/minictl", "bin/minictl-daemon", "bin/minictl-shim", peerDir + "/usr/sbin/dockerd", peerDir + "/usr/bin/docker",
		peerDir + "/usr/bin/containerd", peerDir + "/usr/bin/containerd-shim-runc-v2", peerDir + "/usr/sbin/xtables-nft-multi"} {
		if p = filepath.Join(root, p); exists(p) {
			programs = append(programs, p)
		}
	}

	// Docker's swarm needs the modules; it asks for others itself. The lab's hosts share /tmp, and layers cannot lie on a root that
	// consists of some.
	script := fmt.Sprintf("for m in ip_vs ip_vs_rr xt_ipvs; do busybox modprobe $m; done\nmount -t tmpfs tmpfs /tmp\nexport TMPDIR=/tmp\ncd '%s'\n'%s'", root, self)
	flag.Visit(func(f *flag.Flag) {
		if f.Name != "kernel" {
			script += fmt.Sprintf(" '-%s=%v'", f.Name, f.Value)
		}
	})

	m, err := machine.On(kernel, dir, root, script+" 2>&1", programs)
	if err != nil {
		return err
	}

	m.Args = append(m.Args, "-m", "6G")
	return m.Run(ctx, func(line string) { fmt.Println(line) })
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
