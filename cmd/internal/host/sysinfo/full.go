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
	var st unix.Statfs_t
	if unix.Statfs(sys.cfg.Root, &st) != nil {
		return ""
	}
	return describeFull(sys.cfg.Root, st)
}

// A file system with less free space or fewer free inodes than this counts as full.
const (
	noBytes = 1 << 20
	noFiles = 32
)

// describeFull describes a full file system. It returns "" if this one has room, since the error was then about another.
func describeFull(root string, st unix.Statfs_t) string {
	size := uint64(st.Bsize) //nolint:gosec // the kernel's own block size
	var what string
	switch {
	case st.Bavail*size < noBytes:
		what = fmt.Sprintf("%s of %s are free", units.BytesSize(float64(st.Bavail*size)), units.BytesSize(float64(st.Blocks*size)))
	case st.Files > 0 && st.Ffree < noFiles:
		what = fmt.Sprintf("it holds %d files and has room for %d more", st.Files-st.Ffree, st.Ffree)
	default:
		return ""
	}
	return fmt.Sprintf("the file system of %s is full (%s). Containers keep running.\n"+
		"See what takes the space, and remove unused data:\n    minictl system df\n    minictl system prune", root, what)
}
