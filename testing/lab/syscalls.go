package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// Syscalls is what a daemon has asked of the kernel, with its containerd and the programs that they have started meanwhile.
type Syscalls struct {
	Fsyncs       []string // the files
	Dumps        []string // the requests for a listing by netlink
	NetlinkBytes int      // sent and received
	Transactions int      // of nftables
}

// Syscalls counts while fn runs.
func (h *Host) Syscalls(fn func()) Syscalls {
	h.lab.tb.Helper()
	dir, err := os.MkdirTemp(h.dir, "strace")
	if err != nil {
		h.lab.tb.Fatalf("lab: %v", err)
	}
	defer os.RemoveAll(dir)

	h.traceDaemon(dir, fn)

	var s Syscalls
	threads, _ := filepath.Glob(filepath.Join(dir, "thread.*")) // the pattern is valid
	for _, file := range threads {
		trace, err := os.ReadFile(file)
		if err != nil {
			h.lab.tb.Fatalf("lab: %v", err)
		}
		for line := range strings.Lines(string(trace)) {
			s.count(strings.TrimSpace(line))
		}
	}
	return s
}

// traceDaemon leaves a file in dir for each thread.
func (h *Host) traceDaemon(dir string, fn func()) {
	h.lab.tb.Helper()
	tracer, err := strace(dir, h.Running().Pid(), "trace=fsync,fdatasync,syncfs,sendto,sendmsg,recvfrom,recvmsg")
	if err != nil {
		h.lab.tb.Fatalf("lab: %s: trace the daemon: %v", h.name, err)
	}
	defer func() {
		_ = tracer.Process.Signal(syscall.SIGINT)
		_ = tracer.Wait() // it ends by that signal
	}()

	fn()
}

// strace returns once it follows a process and its children.
func strace(dir string, pid int, expressions ...string) (*exec.Cmd, error) {
	log, err := os.CreateTemp(dir, "log")
	if err != nil {
		return nil, err
	}
	defer log.Close()

	pids := append(children(pid), strconv.Itoa(pid))
	cmd := exec.Command("strace", "-ff", "-yy", "-s", "1", "-o", filepath.Join(dir, "thread"), "-p", strings.Join(pids, ","), "-e", "signal=none")
	for _, expression := range expressions {
		cmd.Args = append(cmd.Args, "-e", expression)
	}
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	// It attaches in the order of its arguments, and passes over a child that has ended.
	err = poll(waitLimit, func() error {
		said, err := os.ReadFile(log.Name())
		if err == nil && !strings.Contains(string(said), fmt.Sprintf("Process %d attached", pid)) {
			err = fmt.Errorf("strace has not attached: %s", said)
		}
		return err
	})
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	return cmd, err
}

// children looks at every process, because not all kernels list them.
func children(parent int) (pids []string) {
	all, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, file := range all {
		status, _ := os.ReadFile(file) // it may have ended
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent)) {
			pids = append(pids, filepath.Base(filepath.Dir(file)))
		}
	}
	return pids
}

// Strace has only numbers for the messages of a socket in another network namespace.
var (
	fsyncLine   = regexp.MustCompile(`^(?:fsync|fdatasync|syncfs)\(\d+<(.*)>`)
	netlinkLine = regexp.MustCompile(`^(send|recv)\w+\(\d+<NETLINK.* = (\d+)$`)
	dumpHeader  = regexp.MustCompile(`nlmsg_type=([^,]*), nlmsg_flags=[^,]*(?:NLM_F_DUMP|0x300)`)
	batchHeader = regexp.MustCompile(`nlmsg_type=(?:NFNL_MSG_BATCH_BEGIN|0x10\b[^,]*), nlmsg_flags=NLM_F_REQUEST,`)
)

func (s *Syscalls) count(line string) {
	if m := fsyncLine.FindStringSubmatch(line); m != nil {
		s.Fsyncs = append(s.Fsyncs, m[1])
	}

	m := netlinkLine.FindStringSubmatch(line)
	if m == nil || strings.Contains(line, "MSG_PEEK") {
		return
	}

	n, _ := strconv.Atoi(m[2]) // digits
	s.NetlinkBytes += n
	if m[1] != "send" {
		return
	}

	if dump := dumpHeader.FindStringSubmatch(line); dump != nil {
		s.Dumps = append(s.Dumps, dump[1])
	}
	if batchHeader.MatchString(line) {
		s.Transactions++
	}
}
