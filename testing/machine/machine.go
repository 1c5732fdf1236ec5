// Package machine boots emulated machines in QEMU, without any help of the processor's: on a kernel older than this
// machine's, and with cgroups of the other version.
//
// An emulated processor is many times slower than a real one, on a busy machine without bounds. So nothing here goes by
// the clock: a machine may take as long as it likes while it goes on saying something.
package machine

import (
	"bufio"
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// silence is how long a machine that works may say nothing.
const silence = 10 * time.Minute

// Machine is what an emulated one is made of.
type Machine struct {
	Kernel string   // the compressed image
	Initrd string   // the archive of its first files
	Append string   // more words for the kernel
	Args   []string // more of QEMU's arguments: disks, cables, shared folders
}

// workProgram makes a machine fit for containers.
//
//go:embed work.sh
var workProgram string

// On gives a machine on another kernel, a folder with vmlinuz and lib/modules, that has the programs and files of this one and
// does what script says. dir gets its first files, the programs that it runs most among them. Root is the folder that the script's
// function try goes by.
func On(kernel, dir, root, script string, programs []string) (Machine, error) {
	modules := filepath.Join(kernel, "lib/modules")
	script = fmt.Sprintf("export CI=true HOME=/root PATH='%s' root='%s' modules='%s'\n%s%s\npoweroff -f\n",
		filepath.Join(root, "bin")+":"+os.Getenv("PATH"), root, modules, workProgram, script)
	files, err := firstFiles(modules, script, programs)
	initrd := filepath.Join(dir, "initrd")
	if err == nil {
		err = pack(initrd, files)
	}
	return Machine{Kernel: filepath.Join(kernel, "vmlinuz"), Initrd: initrd, Append: "modules=" + modules,
		Args: []string{"-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"}}, err
}

// Run switches the machine on and hands over each line of its console, until it switches itself off.
func (m Machine) Run(ctx context.Context, heard func(line string)) error {
	ctx, hang := context.WithCancelCause(ctx)
	defer hang(nil)

	args := []string{"-M", "q35", "-accel", "tcg,thread=multi", "-cpu", "max", "-smp", "2", "-m", "3G", "-nodefaults", "-display", "none", "-no-reboot",
		"-serial", "stdio", "-kernel", m.Kernel, "-initrd", m.Initrd,
		// What the kernel says goes to its own log; its last words before a panic come here all the same.
		"-append", "console=ttyS0 loglevel=1 panic=-1 mitigations=off net.ifnames=0 " + m.Append}
	q := exec.CommandContext(ctx, "qemu-system-x86_64", append(args, m.Args...)...)

	// A test that takes too long ends without a word. And the processors are shared among sessions, not processes: among many
	// tests of one the machine would hardly get on.
	q.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
	var complaints bytes.Buffer
	q.Stderr = &complaints
	console, err := q.StdoutPipe()
	if err != nil {
		return err
	}

	if err := q.Start(); err != nil {
		return fmt.Errorf("start the emulator: %w", err)
	}

	quiet := time.AfterFunc(silence, func() { hang(fmt.Errorf("the machine has said nothing for %v", silence)) })
	defer quiet.Stop()

	lines := bufio.NewReader(console)
	for {
		line, err := lines.ReadString('\n')
		quiet.Reset(silence)
		if line = strings.TrimRight(line, "\r\n"); line != "" {
			heard(line)
		}
		if err != nil {
			break // the emulator has ended, or is ended
		}
	}

	if err := q.Wait(); err != nil {
		return fmt.Errorf("emulator: %w: %s", errors.Join(context.Cause(ctx), err), bytes.TrimSpace(complaints.Bytes()))
	}
	return nil
}
