package archive

import (
	"archive/tar"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// VolumeMark is the extended attribute by which a host recognises a volume's directory.
const VolumeMark = "trusted.minictl.volume"

// isHostSpecific reports whether an attribute belongs to the host, so that it is neither copied nor removed.
func isHostSpecific(name string) bool { return name == "security.selinux" || name == VolumeMark }

// Xattrs returns the extended attributes, which include ACLs, of an open file. O_PATH suffices.
func Xattrs(fd int) (map[string]string, error) {
	list, err := sized(func(b []byte) (int, error) { return listXattrs(fd, b) })
	if err != nil && !errors.Is(err, unix.ENOTSUP) {
		return nil, fmt.Errorf("list extended attributes: %w", err)
	}

	all := map[string]string{}
	for name := range strings.SplitSeq(list, "\x00") {
		if name == "" || isHostSpecific(name) {
			continue
		}

		value, err := sized(func(b []byte) (int, error) { return unix.Getxattr(fdPath(fd), name, b) })
		if errors.Is(err, unix.ENODATA) {
			continue // removed meanwhile
		}
		if err != nil {
			return nil, fmt.Errorf("read extended attribute %s: %w", name, err)
		}
		all[name] = value
	}
	return all, nil
}

// listXattrs goes through /proc, which takes several times as long, only for an O_PATH descriptor.
func listXattrs(fd int, b []byte) (int, error) {
	n, err := unix.Flistxattr(fd, b)
	if errors.Is(err, unix.EBADF) {
		return unix.Listxattr(fdPath(fd), b)
	}
	return n, err
}

// sized calls get with a buffer that is large enough.
func sized(get func([]byte) (int, error)) (string, error) {
	b := make([]byte, 256)
	n, err := get(b)
	if errors.Is(err, unix.ERANGE) {
		b = make([]byte, 64<<10) // XATTR_SIZE_MAX
		n, err = get(b)
	}
	if err != nil {
		return "", err
	}
	return string(b[:n]), nil
}

// SetXattrs gives an open file exactly these extended attributes. Others, such as an inherited ACL, are removed.
func SetXattrs(fd int, want map[string]string) error {
	have, err := Xattrs(fd)
	if err != nil {
		return err
	}

	for name := range have {
		if _, keep := want[name]; keep {
			continue
		}
		if err := unix.Removexattr(fdPath(fd), name); err != nil {
			return fmt.Errorf("remove extended attribute %s: %w", name, err)
		}
	}

	for name, value := range want {
		if err := unix.Setxattr(fdPath(fd), name, []byte(value), 0); err != nil {
			return fmt.Errorf("set extended attribute %s: %w", name, err)
		}
	}
	return nil
}

// xattrRecords returns a file's extended attributes as PAX records, with GNU tar's escapes.
func xattrRecords(fd int) (map[string]string, error) {
	all, err := Xattrs(fd)
	return paxRecords(all), err
}

func paxRecords(xattrs map[string]string) map[string]string {
	records := map[string]string{}
	for name, value := range xattrs {
		records[xattrPrefix+strings.NewReplacer("%", "%25", "=", "%3D").Replace(name)] = value
	}
	return records
}

// restoreXattrs gives a file the extended attributes and ACLs of its entry. It leaves out those of other systems, such as
// com.apple.quarantine.
func restoreXattrs(fd int, h *tar.Header) error {
	all := map[string]string{}
	for key, value := range h.PAXRecords {
		name, value, err := recordedXattr(key, value)
		if err != nil {
			return badArchive(fmt.Errorf("%s: %w", key, err))
		}

		space, _, _ := strings.Cut(name, ".")
		if slices.Contains([]string{"user", "trusted", "security", "system"}, space) && !isHostSpecific(name) {
			all[name] = value
		}
	}

	if err := addACLs(all, h); err != nil {
		return err
	}
	return SetXattrs(fd, all)
}

// recordedXattr decodes a PAX record of GNU tar or bsdtar. The name is empty if it holds no extended attribute.
func recordedXattr(key, text string) (name, value string, err error) {
	if name, ok := strings.CutPrefix(key, xattrPrefix); ok {
		return unescape(name), text, nil
	}
	if name, ok := strings.CutPrefix(key, "LIBARCHIVE.xattr."); ok {
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
		return unescape(name), string(b), err
	}
	return "", "", nil
}

// unescape decodes %XX in a name. Go's archive/tar escapes nothing, so a name that is not valid is taken as it is.
func unescape(name string) string {
	if plain, err := url.PathUnescape(name); err == nil {
		return plain
	}
	return name
}
