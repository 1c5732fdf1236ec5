package sysinfo

import (
	"errors"
	"fmt"
	"strings"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/diskspace"
)

// Explain returns advice for a "no space left" error, or "".
// It also matches the text, which is all that remains of errors from containerd and other programs.
func (sys *System) Explain(err error) string {
	if errors.Is(err, diskspace.ErrFull) { // it has its own advice
		return ""
	}

	full := func(no unix.Errno) bool { return errors.Is(err, no) || strings.Contains(err.Error(), no.Error()) }
	if !full(unix.ENOSPC) && !full(unix.EDQUOT) {
		return ""
	}
	return describeFull(sys.cfg.Root, diskspace.At(sys.cfg.Root).Usage())
}

// describeFull describes a full file system. It returns "" if this one has room, since the error was then about another.
func describeFull(root string, disk diskspace.Usage) string {
	var what string
	switch {
	case disk.IsOutOfBytes():
		what = fmt.Sprintf("%s of %s are free", units.BytesSize(float64(disk.FreeBytes)), units.BytesSize(float64(disk.UsedBytes+disk.FreeBytes)))
	case disk.IsFull():
		what = fmt.Sprintf("it holds %d files and has room for %d more", disk.UsedInodes, disk.FreeInodes)
	default:
		return ""
	}
	return fmt.Sprintf("the file system of %s is full (%s). Containers keep running.\n"+
		"See what takes the space, and remove unused data:\n    minictl system df\n    minictl system prune", root, what)
}
