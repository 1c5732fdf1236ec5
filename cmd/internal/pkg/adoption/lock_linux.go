package adoption

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const lockName = FileName + ".lock"

// Lock keeps a second adopt out of a data root, until the result is closed or the process ends.
func Lock(dataRoot string) (io.Closer, error) {
	f, err := os.OpenFile(filepath.Join(dataRoot, lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}

	// Unlike one of flock, this lock can be tested without taking it.
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if errors.Is(err, unix.EAGAIN) {
		err = errors.New("another minictl adopt is running on this host: wait until it has ended")
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Interrupted returns the projects that an interrupted command may have left with neither engine.
func Interrupted(dataRoot string) (projects []string) {
	// A command may end or begin while the record is read.
	wasLocked := isLocked(dataRoot)
	record, _ := Load(dataRoot) // the command reports a damaged record
	for _, move := range record.Moves {
		if move.State.NeedsDockerStarted() || move.State == Deploying {
			projects = append(projects, move.Projects...)
		}
	}
	if wasLocked || (len(projects) > 0 && isLocked(dataRoot)) {
		return nil
	}
	return projects
}

func isLocked(dataRoot string) bool {
	f, err := os.Open(filepath.Join(dataRoot, lockName))
	if err != nil {
		return false
	}
	defer f.Close()

	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}
