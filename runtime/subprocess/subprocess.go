// Package subprocess runs a command that has a WaitDelay without losing the end of its output.
//
// WaitDelay limits the wait for descendants that keep a command's pipes open. When it expires, os/exec also discards
// what the command itself wrote and nobody has read yet, as happens with a slow disk or on a busy host.
package subprocess

import (
	"cmp"
	"errors"
	"io"
	"os/exec"
	"time"
)

// Process is a started command whose output is being copied.
type Process struct {
	cmd   *exec.Cmd
	pipes []*pipe
}

// Run is Start followed by Wait.
func Run(cmd *exec.Cmd) error {
	process, err := Start(cmd, cmd.Start)
	if err != nil {
		return err
	}
	return process.Wait()
}

// Start replaces cmd.Stdout and cmd.Stderr with pipes, which it copies to those two writers concurrently. It then calls
// start, which must call cmd.Start, for example in other namespaces.
func Start(cmd *exec.Cmd, start func() error) (*Process, error) {
	process := &Process{cmd: cmd}
	// The command gets its own copies of the write ends. Ours would keep the readers from seeing EOF.
	defer func() {
		for _, p := range process.pipes {
			p.writeEnd.Close()
		}
	}()

	for _, output := range []*io.Writer{&cmd.Stdout, &cmd.Stderr} {
		p, err := pipeTo(cmp.Or(*output, io.Discard))
		if err != nil {
			return nil, err
		}
		process.pipes = append(process.pipes, p)
		*output = p.writeEnd
	}

	if err := start(); err != nil {
		return nil, err
	}
	return process, nil
}

// Wait waits until the command has exited and all that it wrote is delivered, however long the writers take. It waits
// at most cmd.WaitDelay, even if that is zero, for more output from the command's descendants. One that outlives the
// delay is no error. Call Wait once, instead of cmd.Wait.
func (p *Process) Wait() error {
	err := p.cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the command succeeded, and only the copy to its stdin had not ended
	}

	deadline := time.Now().Add(p.cmd.WaitDelay)
	for _, output := range p.pipes {
		_ = output.readEnd.SetReadDeadline(deadline) // fails only if the copy has ended
	}
	for _, output := range p.pipes {
		copyErr := <-output.copied
		err = cmp.Or(err, copyErr)
	}
	return err
}
