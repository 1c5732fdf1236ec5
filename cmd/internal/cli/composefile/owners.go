package composefile

import (
	"archive/tar"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// disown prepares a file from a Mac or Windows, whose owner means nothing in a container, for a volume (see
// api.LabelUnowned). It makes root the owner and lets everyone write, because many images start as root and then switch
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
// read-only mount, or nil if nothing needs changing. givenMode is the mode from the compose file, if any.
func (s *service) adjustAttributes(target string, givenMode *types.FileMode) func(string, *tar.Header) {
	// keep, which may be nil, carries over owners and modes from the deployed files. A desktop is a Mac or Windows.
	keep := s.keepAttributes(target, givenMode)
	if !s.t.checkout.IsDesktop {
		return keep
	}

	return func(name string, h *tar.Header) {
		// A desktop's user does not exist in the container, so give everyone the owner's read and execute permissions.
		const ownerReads, ownerExecutes, allRead, allExecute = 0o400, 0o100, 0o444, 0o111
		if h.Mode&ownerReads != 0 {
			h.Mode |= allRead
		}
		if h.Mode&ownerExecutes != 0 {
			h.Mode |= allExecute
		}
		if keep != nil {
			keep(name, h)
		}
	}
}

// noteUnwritable says if the service's user cannot write to a directory that it mounts for writing. info is nil for a missing path.
func (s *service) noteUnwritable(v types.ServiceVolumeConfig, info fs.FileInfo) {
	user, group, _ := strings.Cut(s.User, ":")
	uid, err := strconv.Atoi(user)
	// Only a numeric user can be checked without the image. Root can always write, and disown opens a desktop's
	// directories to everyone.
	if err != nil || uid == 0 || v.ReadOnly || s.t.checkout.IsDesktop {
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
		s.note("%s runs as user %d, but its volume at %s starts as that of user %d. If it must write there:\n"+
			"  minictl compose run --rm --no-deps -u 0 --entrypoint chown %[1]s -R %[2]d %[3]s", s.Name, uid, v.Target, h.Uid)
	}
}
