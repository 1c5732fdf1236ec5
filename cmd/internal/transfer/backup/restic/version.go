package restic

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// oldestMinor is the oldest version 0.x that works. Before 0.12, backups seem to succeed and cannot be listed. Before 0.14, restic
// cannot open the repositories of later versions.
const oldestMinor = 14

// CheckProgram returns ErrNotInstalled or ErrTooOld, unless this host has a suitable restic.
func CheckProgram(ctx context.Context) error {
	out, err := exec.CommandContext(ctx, program, "version").Output()
	if errors.Is(err, exec.ErrNotFound) {
		return ErrNotInstalled
	}
	if err != nil {
		return fmt.Errorf("run restic version: %w", err)
	}

	var minor int
	if _, err := fmt.Sscanf(string(out), "restic 0.%d", &minor); err == nil && minor < oldestMinor {
		return fmt.Errorf("%w: it has version 0.%d, and backups need 0.%d. Put a newer one from https://restic.net into /usr/local/bin",
			ErrTooOld, minor, oldestMinor)
	}
	return nil
}
