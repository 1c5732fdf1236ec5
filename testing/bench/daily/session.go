package daily

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// commandLimit ends a command that hangs.
const commandLimit = 10 * time.Minute

// repeats is how often a session times a quick command.
const repeats = 5

// Session is one run of a part, on one engine through one interface. A failed command ends it, as does Fatalf.
type Session struct {
	lab.TB
	Engine    Engine
	Interface Interface
	Size      int
	Rand      *rand.ChaCha8 // gives every session of a round the same bytes

	Lab     *lab.Lab
	Hosts   []*lab.Host // the engine's, which all have the image busybox
	Machine *lab.Host   // where commands are typed: the first host, or the laptop
	Dir     string      // the commands' working directory, named "project". All machines see it

	client  string   // the path of minictl or docker
	env     []string // of every command
	results *partResults
}

// HasMinictlClient reports whether commands go to minictl's client, which has more of them than Docker's.
func (s *Session) HasMinictlClient() bool { return s.Engine == Minictl && s.Interface != DockerClient }

// Run runs a command of the client, and returns its standard output.
func (s *Session) Run(args ...string) string {
	return s.Exec(append([]string{s.client}, args...)...)
}

// Shell runs a bash script, in which $CLI is the client. It returns the standard output.
func (s *Session) Shell(script string) string {
	return s.Exec("bash", "-euo", "pipefail", "-c", script)
}

// Exec runs any program where the client would run, and returns its standard output.
func (s *Session) Exec(args ...string) string {
	ctx, cancel := context.WithTimeout(context.Background(), commandLimit)
	defer cancel()

	stdout, stderr, code := s.Machine.Run(ctx, slices.Concat([]string{"env", "-C", s.Dir}, s.env, args)...)
	if code != 0 {
		s.Fatalf("%s: exit code %d\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout
}

// Time is like Run, and adds the command's time to a row.
func (s *Session) Time(row Row, args ...string) (stdout string) {
	s.Measure(row, func() { stdout = s.Run(args...) })
	return stdout
}

// TimeShell is like Shell, and adds the script's time to a row.
func (s *Session) TimeShell(row Row, script string) (stdout string) {
	s.Measure(row, func() { stdout = s.Shell(script) })
	return stdout
}

// Repeat is like Time, for a quick command that can be repeated. An untimed first run warms the caches.
func (s *Session) Repeat(row Row, args ...string) (stdout string) {
	s.Run(args...)
	for range repeats {
		stdout = s.Time(row, args...)
	}
	return stdout
}

// Measure adds the time of work to a row.
func (s *Session) Measure(row Row, work func()) { s.Record(row, s.CostOf(work)) }

// Cost is the time that some work has taken.
type Cost struct {
	Wall time.Duration
	CPU  time.Duration // of the commands and of all in the lab. It depends less on what else the machine does
}

// CostOf runs work, and returns its cost.
func (s *Session) CostOf(work func()) Cost {
	cpuBefore := s.usedCPU()
	began := time.Now()
	work()
	wall := time.Since(began)
	return Cost{Wall: wall, CPU: s.usedCPU() - cpuBefore}
}

// Record adds a cost to a row.
func (s *Session) Record(row Row, cost Cost) {
	s.results.add(row, side{engine: s.Engine, via: s.Interface}, s.Size, cost)
}

// usedCPU returns the processor time so far. Commands run outside the lab's cgroup, as children of this process.
func (s *Session) usedCPU() time.Duration {
	inLab, err := s.Lab.CPU()
	s.Check(err)

	var children syscall.Rusage
	s.Check(syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children))
	return inLab + time.Duration(children.Utime.Nano()+children.Stime.Nano())
}

// Check ends the session if err is not nil.
func (s *Session) Check(err error) {
	if err != nil {
		s.Fatalf("%v", err)
	}
}

// WantLines ends the session unless a command's output has so many lines.
func (s *Session) WantLines(output string, want int) {
	if got := strings.Count(output, "\n"); got != want {
		s.Fatalf("the output has %d lines, want %d:\n%.2000s", got, want, output)
	}
}
