package cgroup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// FreezerProgram is the name under which a program must call FreezerMain.
const FreezerProgram = "minictl-freezer"

// ErrThawed means that the time was up.
var ErrThawed = errors.New("thawed early")

// exitThawed is the freezer's exit code for ErrThawed.
const exitThawed = 3

// Frozen calls fn while no process of some cgroups runs, and returns for how long they were frozen. dirs are their directories in
// the hierarchy that has the freezer.
//
// They thaw after limit whatever happens, and at once if this process dies, because another process freezes and thaws them. fn's
// context then ends, and the error is ErrThawed.
func Frozen(ctx context.Context, dirs []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error) {
	var stderr bytes.Buffer
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", // works even if an upgrade has removed the file
		// A program that forgets to call FreezerMain stumbles over the flag, rather than doing its usual work.
		Args: append([]string{FreezerProgram, limitFlag + limit.String()}, dirs...),
		Dir:  "/", Stderr: &stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}

	release, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	stdout, err := cmd.StdoutPipe()
	if err := cmp.Or(err, cmd.Start()); err != nil {
		return 0, fmt.Errorf("start %s: %w", FreezerProgram, err)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { release.Close() })

	lines := bufio.NewScanner(stdout)
	frozen, thawed := lines.Scan(), make(chan time.Duration)
	go func() {
		lines.Scan()
		cancel()
		pause, _ := time.ParseDuration(lines.Text())
		thawed <- pause
	}()

	err = ctx.Err()
	if frozen {
		err = cmp.Or(fn(ctx), ctx.Err()) // once ctx has ended, they may have run
	}
	cancel()
	pause := <-thawed

	switch ended := cmd.Wait(); {
	case ended == nil:
		return pause, err
	case cmd.ProcessState.ExitCode() == exitThawed:
		return limit, ErrThawed
	default:
		Thaw(dirs...)
		return pause, errors.New("freeze: " + cmp.Or(strings.TrimSpace(stderr.String()), ended.Error()))
	}
}

const limitFlag = "--limit="

// FreezerMain is the other process of Frozen. It prints a line when all is frozen, and thaws it when its input ends. Then it prints
// how long that was.
func FreezerMain() (exit int) {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM) // it ends soon, and must thaw first

	limit, err := time.ParseDuration(strings.TrimPrefix(os.Args[1], limitFlag))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	began, dirs := time.Now(), os.Args[2:]
	ctx, release := context.WithTimeout(context.Background(), limit)
	defer release()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		release()
	}()

	if err = freeze(ctx, dirs); err == nil {
		fmt.Fprintln(os.Stdout, "frozen")
		<-ctx.Done()
	}
	late := errors.Is(ctx.Err(), context.DeadlineExceeded)
	Thaw(dirs...)

	switch {
	case late:
		return exitThawed
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Fprintln(os.Stdout, time.Since(began))
	return 0
}

// freeze returns when no process runs. In v1, one that was forking meanwhile takes another write.
func freeze(ctx context.Context, dirs []string) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for {
		all := true
		for _, dir := range dirs {
			if err := setFrozen(dir, true); err != nil {
				return err
			}
			all = isFrozen(dir) && all
		}
		if all {
			return nil
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Thaw lets the processes of cgroups run.
func Thaw(dirs ...string) {
	for _, dir := range dirs {
		_ = setFrozen(dir, false) // it may be gone
	}
}

// FreezerOf returns the one of a cgroup's directories in which it can be frozen, or "".
func FreezerOf(dirs []string) string {
	for _, file := range []string{"freezer.state", "cgroup.freeze"} {
		for _, dir := range dirs {
			if _, err := os.Stat(filepath.Join(dir, file)); err == nil {
				return dir
			}
		}
	}
	return ""
}

func setFrozen(dir string, on bool) error {
	v1, v2 := "THAWED", "0"
	if on {
		v1, v2 = "FROZEN", "1"
	}

	err := write(filepath.Join(dir, "freezer.state"), v1)
	if errors.Is(err, os.ErrNotExist) {
		return write(filepath.Join(dir, "cgroup.freeze"), v2)
	}
	return err
}

func isFrozen(dir string) bool {
	v1, _ := os.ReadFile(filepath.Join(dir, "freezer.state"))
	v2, _ := os.ReadFile(filepath.Join(dir, "cgroup.events"))
	return bytes.HasPrefix(v1, []byte("FROZEN")) || bytes.Contains(v2, []byte("frozen 1"))
}
