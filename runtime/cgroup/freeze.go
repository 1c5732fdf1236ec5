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

// FreezerProgram is argv[0] of Frozen's helper process. A program started under this name must call FreezerMain.
const FreezerProgram = "minictl-freezer"

// ErrThawed means that the cgroups were thawed because the time limit of Frozen had expired.
var ErrThawed = errors.New("thawed early")

// exitThawed is the freezer's exit code for ErrThawed.
const exitThawed = 3

// Frozen freezes cgroups, calls fn, thaws the cgroups, and returns how long they were frozen. dirs are the cgroups'
// directories in the hierarchy that has the freezer.
//
// A helper process freezes and thaws the cgroups, so that they thaw at once if this process dies, and after limit at
// the latest. When limit expires, fn's context is canceled and Frozen returns ErrThawed.
func Frozen(ctx context.Context, dirs []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error) {
	var stderr bytes.Buffer
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", // works even if an upgrade has removed the file
		// A program that forgets to call FreezerMain fails on the unknown flag, instead of doing its usual work.
		Args: append([]string{FreezerProgram, limitFlag + limit.String()}, dirs...),
		Dir:  "/", Stderr: &stderr, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}

	release, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		release.Close()
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start %s: %w", FreezerProgram, err)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { release.Close() }) // EOF on stdin tells the helper to thaw

	// The helper's first line means that the cgroups are frozen. Its second line, or EOF, ends the pause.
	lines := bufio.NewScanner(stdout)
	frozen := lines.Scan()
	thawed := make(chan time.Duration)
	go func() {
		lines.Scan()
		cancel()
		pause, _ := time.ParseDuration(lines.Text())
		thawed <- pause
	}()

	err = ctx.Err()
	if frozen {
		err = cmp.Or(fn(ctx), ctx.Err()) // once ctx has ended, the processes may have resumed
	}
	cancel()
	pause := <-thawed

	switch waitErr := cmd.Wait(); {
	case waitErr == nil:
		return pause, err
	case cmd.ProcessState.ExitCode() == exitThawed:
		return limit, ErrThawed
	default:
		Thaw(dirs...) // the helper may have been killed before it could thaw
		return pause, errors.New("freeze: " + cmp.Or(strings.TrimSpace(stderr.String()), waitErr.Error()))
	}
}

const limitFlag = "--limit="

// FreezerMain is the main function of Frozen's helper process. It freezes the cgroups, prints a line, and thaws them
// when stdin is closed or the limit expires. On success it then prints the duration of the pause.
func FreezerMain() (exit int) {
	// A signal must not end the helper before it has thawed the cgroups. The helper exits soon anyway.
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM)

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
	timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
	Thaw(dirs...)

	switch {
	case timedOut:
		return exitThawed
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	fmt.Fprintln(os.Stdout, time.Since(began))
	return 0
}

// freeze freezes the cgroups, and waits until all of them are frozen. It repeats the request, because in cgroup v1 a
// process that was forking meanwhile needs another write.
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
		_ = setFrozen(dir, false) // the cgroup may have been removed
	}
}

// FreezerOf takes a cgroup's directories in all hierarchies, and returns the directory that has a freezer, or "".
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
