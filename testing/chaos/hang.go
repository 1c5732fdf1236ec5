package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
)

const nasPath, nasUser = "/run/nas", "on-the-nas"

// hang silences a file system that a container uses. Every command must still be answered, the host must name the path,
// and its daemon must still end.
func (w *world) hang(ctx context.Context, a accident) error {
	h, d := w.hosts[a.host], w.daemons[a.host]
	nas := h.MountNAS(nasPath)
	h.MustMinictl("run", "-d", "--name", nasUser, "--network", "none", "-v", nasPath+":/data", w.image,
		"sh", "-c", "while :; do echo >>/data/log; sleep 0.3; done")

	nas.Hang()
	nas.AwaitCaller()

	// These may fail.
	stuck := make(chan error, 2)
	go func() { stuck <- d.call(ctx, "POST", "/containers/"+nasUser+"/restart?t=0", nil, nil) }()
	go func() { stuck <- d.call(ctx, "GET", "/system/df", nil, nil) }()
	w.play(ctx, a.rounds[:2])
	for range cap(stuck) {
		if err := <-stuck; err != nil && codeOf(err) == 0 {
			return err
		}
	}

	err := w.eventually(ctx, w.patience, func() error {
		var info struct{ Warnings []string }
		err := d.call(ctx, "GET", "/info", nil, &info)
		if err == nil && !slices.ContainsFunc(info.Warnings, func(line string) bool { return strings.Contains(line, nasPath) }) {
			return fmt.Errorf("info does not name %s: %q", nasPath, info.Warnings)
		}
		return err
	})
	if err != nil {
		return err
	}

	if a.reboot {
		_ = h.Running().Signal(syscall.SIGTERM) // Wait tells whether it has ended
		if _, err := h.Running().Wait(callTime); err != nil {
			return fmt.Errorf("after SIGTERM: %w", err)
		}
		h.RestartDaemon()
	}
	w.play(ctx, a.rounds[2:])

	nas.Resume()
	err = w.eventually(ctx, w.patience, func() error { return d.call(ctx, "DELETE", "/containers/"+nasUser+"?force=1", nil, nil) })
	h.MustRun("umount", "--lazy", nasPath)
	return err
}
