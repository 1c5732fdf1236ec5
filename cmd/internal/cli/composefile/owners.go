package composefile

import (
	"archive/tar"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// disown prepares a file from a Mac or Windows, whose owner means nothing in a container, for a volume (see
// manifest.Manifest). It makes root the owner and lets everyone write, because many images start as root and then switch
// to a user that is not known in advance.
func disown(_ string, h *tar.Header) {
	h.Uid = 0
	h.Gid = 0
	if h.Typeflag == tar.TypeDir {
		h.Mode |= int64(fs.ModePerm)
	}

	// A private file stays so, because programs such as ssh refuse a key that others can read.
	const usualMode, allWrite = 0o644, 0o222
	if h.Typeflag == tar.TypeReg && h.Mode&usualMode == usualMode && !isConfiguration(h.Name) {
		h.Mode |= allWrite
	}
}

// isConfiguration reports whether a file is named like a config file, which MySQL and others ignore if world-writable.
func isConfiguration(name string) bool {
	return slices.Contains([]string{".cnf", ".conf", ".cfg", ".yml", ".yaml"}, path.Ext(name))
}

// adjustAttributes returns the function that sets each file's owner and mode in the archive of a secret, a config or a
// read-only mount, or nil if nothing needs changing. givenMode and givenUID are those from the compose file, if any.
func (tr *fileTranslator) adjustAttributes(
	target string, deployed map[string]*tar.Header, givenMode *types.FileMode, givenUID string,
) func(string, *tar.Header) {
	// keep, which may be nil, carries over owners and modes from the deployed files. A desktop is a Mac or Windows.
	keep := tr.keepAttributes(target, deployed, givenMode)
	if !tr.checkout.IsDesktop {
		return keep
	}

	reader, isReaderKnown := readerOf(tr.given, givenUID)
	isNoted := false
	return func(name string, h *tar.Header) {
		hasGivenMode := givenMode != nil && name == "." && h.Typeflag == tar.TypeReg
		if hasGivenMode {
			h.Mode = int64(*givenMode)
		}

		// A desktop's user does not exist in the container. A private file must get another owner, or else become public.
		localMode := h.Mode
		if isPrivate(localMode) && isReaderKnown {
			h.Uid = reader
		} else {
			h.Mode = openToAll(h.Mode)
		}
		if keep != nil {
			keep(name, h)
		}

		isOpened := isPrivate(localMode) && !isPrivate(h.Mode) && h.Typeflag == tar.TypeReg && !hasGivenMode
		if isOpened && !isNoted {
			isNoted = true
			tr.noteOpened(path.Join(target, name), localMode, h.Mode, isReaderKnown)
		}
	}
}

// readerOf returns the user who reads a file in the container, if the compose file has that user's number. A service's root does
// not count, because many images start as root and then switch to another user.
func readerOf(given *types.ServiceConfig, givenUID string) (uid int, isKnown bool) {
	if uid, err := strconv.Atoi(givenUID); err == nil {
		return uid, true
	}
	user, _, _ := strings.Cut(given.User, ":")
	uid, err := strconv.Atoi(user)
	return uid, err == nil && uid != 0
}

func isPrivate(mode int64) bool {
	const othersRead = 0o004
	return mode&othersRead == 0
}

// openToAll gives everyone the owner's read and execute permissions.
func openToAll(mode int64) int64 {
	const ownerReads, ownerExecutes, allRead, allExecute = 0o400, 0o100, 0o444, 0o111
	if mode&ownerReads != 0 {
		mode |= allRead
	}
	if mode&ownerExecutes != 0 {
		mode |= allExecute
	}
	return mode
}

// noteOpened says that all users of a container can read a file that is private on this client. Some servers refuse such a key.
func (tr *fileTranslator) noteOpened(file string, localMode, mode int64, isReaderKnown bool) {
	reason := "the container's user is not known. To keep it private, set user to a number, or make it a secret with uid and mode"
	if isReaderKnown {
		reason = "an earlier deploy has given it that. To make it private, deploy with --force-recreate"
	}
	tr.report.note("%s of %s has the mode %04o instead of %04o, because %s", file, tr.given.Name, mode, localMode, reason)
}

// noteUnwritable says if the service's user cannot write to a directory that it mounts for writing. info is nil for a missing path.
func (tr *mountTranslator) noteUnwritable(v types.ServiceVolumeConfig, info fs.FileInfo) {
	user, group, _ := strings.Cut(tr.given.User, ":")
	uid, err := strconv.Atoi(user)
	// Only a numeric user can be checked without the image. Root can always write, and disown opens a desktop's
	// directories to everyone.
	if err != nil || uid == 0 || v.ReadOnly || tr.checkout.IsDesktop {
		return
	}

	h := &tar.Header{Typeflag: tar.TypeDir} // a missing path counts as a directory of root's
	if info != nil {
		if h, err = tarHeader(info, ""); err != nil {
			return
		}
	}
	const groupWrites, othersWrite = 0o020, 0o002
	mayWrite := h.Uid == uid || h.Mode&othersWrite != 0 || (h.Mode&groupWrites != 0 && strconv.Itoa(h.Gid) == group)
	if h.Typeflag == tar.TypeDir && !mayWrite {
		tr.report.note("%s runs as user %d, but its volume at %s starts as that of user %d. If it must write there:\n"+
			"  minictl compose run --rm --no-deps -u 0 --entrypoint chown %[1]s -R %[2]d %[5]s",
			tr.given.Name, uid, v.Target, h.Uid, shellword.Quote(v.Target))
	}
}
