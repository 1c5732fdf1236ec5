package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
)

// laptop is the operator's machine. Its context reaches the first host over ssh.
type laptop struct {
	project        string   // the directory in which the operator types
	env            []string // of the shell
	interruptAfter time.Duration
	typed          atomic.Int64
	pasted         int
}

// sshOptions has the keep-alive that the manual advises, and the cheapest key exchange.
const sshOptions = "ServerAliveInterval 3\nServerAliveCountMax 10\nKexAlgorithms curve25519-sha256\nLogLevel ERROR\n"

func (s *shop) startLaptop(ctx context.Context) {
	server, err := lab.Unpacked("sshd/sshd")
	s.must(err)

	dir := filepath.Join(s.lab.Dir(), "operator")
	project, programs := filepath.Join(dir, "shop"), filepath.Join(dir, "programs")
	s.must(errors.Join(os.MkdirAll(project, 0o755), os.MkdirAll(programs, 0o755)))
	s.must(os.Symlink(s.outside.binary, filepath.Join(programs, "minictl")))

	path := programs + ":" + os.Getenv("PATH")
	ssh := sshd.Prepare(s.tb, s.outside.Host, sshd.Config{Program: server, Dir: dir, Port: "22", Path: path, ClientOptions: sshOptions})
	for _, h := range s.hosts {
		h.onBoot = func() { sshd.Restart(s.tb, s.lab, ssh, "22", h.Host) }
		h.onBoot()
	}

	s.laptop = &laptop{project: project, env: []string{"PATH=" + ssh + ":" + path, "HOME=" + dir, "TZ=UTC"}}
	s.run(ctx, "minictl context create shop --docker host=ssh://root@%s", s.hosts[0].Addr())
	s.run(ctx, "minictl context use shop")
}

// shell runs a line on the laptop, and returns all that it prints. It may be called from any goroutine. A line that hangs ends the walk.
func (s *shop) shell(ctx context.Context, line string, interruptAfter time.Duration) (string, error) {
	s.laptop.typed.Add(1)
	args := append([]string{"env", "--chdir", s.laptop.project}, s.laptop.env...)
	if interruptAfter > 0 { // like a terminal, timeout signals the whole process group
		args = append(args, "timeout", "--preserve-status", "--signal", "INT", fmt.Sprint(interruptAfter.Seconds()))
	}

	limited, cancel := context.WithTimeout(ctx, s.patience)
	defer cancel()
	began := time.Now()
	out, _, code := s.outside.Run(limited, append(args, "bash", "-c", "exec 2>&1; "+line)...)

	s.logf("  $ %s (exit %d after %.1f s)", line, code, time.Since(began).Seconds())
	if s.verbose || code != 0 {
		for printed := range strings.Lines(out) {
			s.logf("      %s", strings.TrimRight(printed, "\n"))
		}
	}

	if limited.Err() != nil {
		s.fail(fmt.Errorf("%s hangs", line))
	}
	if code != 0 {
		return out, fmt.Errorf("%s: exit %d: %s", line, code, strings.TrimSpace(out))
	}
	return out, nil
}

// try types a line once, and notes the commands that it prints.
func (s *shop) try(ctx context.Context, format string, a ...any) (string, error) {
	interruptAfter := s.laptop.interruptAfter
	s.laptop.interruptAfter = 0

	out, err := s.shell(ctx, fmt.Sprintf(format, a...), interruptAfter)
	s.advice = append(s.advice, printedCommands(out)...)
	return out, err
}

// run types a line that must succeed at once.
func (s *shop) run(ctx context.Context, format string, a ...any) string {
	out, err := s.try(ctx, format, a...)
	s.must(context.Cause(ctx))
	s.must(err)
	return out
}

// disturbed types a line during the step's accident, and returns the output of all attempts.
func (s *shop) disturbed(ctx context.Context, format string, a ...any) (output string) {
	s.duringAccident(ctx, func() error {
		out, err := s.try(ctx, format, a...)
		output += out
		return err
	})
	return output
}

// duringAccident runs a command during the step's accident, and repeats it afterwards if it has failed. Without an accident, the command
// has a single attempt. A step's accident happens only once.
func (s *shop) duringAccident(ctx context.Context, command func() error) {
	present := s.step
	s.step.faults = nil
	if len(present.faults) == 0 {
		err := command()
		s.must(context.Cause(ctx))
		s.must(err)
		return
	}

	accident := present.faults[0]
	if accident.kind == interrupt {
		s.laptop.interruptAfter = accident.after
		present.faults = nil
	}

	isRepeated := false
	s.disturb(ctx, present, func() error {
		if isRepeated {
			s.advice = nil // it was for a state that has passed
			s.reviveDocs(ctx)
			pause(ctx, time.Second)
		}
		isRepeated = true
		s.docsIsOff = s.docsIsOff || accident.kind == "power"
		return command()
	})
}
