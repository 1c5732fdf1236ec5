package archive

import (
	"archive/tar"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"os/user"
	"slices"
	"strconv"
	"strings"
)

// aclEntry is one entry of a POSIX ACL, laid out as in the kernel's extended attribute.
type aclEntry struct {
	Tag, Rights uint16
	ID          uint32
}

// The kernel's ACL tags. aclUser and aclGroup mean the file's owners; a named user or group has twice that value.
const (
	aclUser  = 0x01
	aclGroup = 0x04
	aclMask  = 0x10
	aclOther = 0x20
)

// addACLs adds to xattrs the ACLs that GNU tar's --acls and bsdtar record as text. ACLs that are already in xattrs take
// precedence, since they hold numeric IDs where the text may have names.
func addACLs(xattrs map[string]string, h *tar.Header) error {
	for _, kind := range []string{"access", "default"} {
		name, text := "system.posix_acl_"+kind, h.PAXRecords["SCHILY.acl."+kind]
		if xattrs[name] != "" {
			continue
		}

		acl, err := parseACL(text, h)
		if err != nil {
			return badArchive(err)
		}
		if len(acl) == 0 || kind == "access" && len(acl) == 3 { // three entries only repeat the mode
			continue
		}

		const version = 2
		value, err := binary.Append([]byte{version, 0, 0, 0}, binary.LittleEndian, acl)
		if err != nil {
			return err
		}
		xattrs[name] = string(value)
	}
	return nil
}

// parseACL returns the entries in the kernel's order.
func parseACL(text string, h *tar.Header) (acl []aclEntry, err error) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}

		e, err := parseACLEntry(line, h)
		if err != nil {
			return nil, fmt.Errorf("ACL entry %q: %w", line, err)
		}
		acl = append(acl, e)
	}

	slices.SortFunc(acl, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	return acl, nil
}

// parseACLEntry parses TAG:[NAME]:RIGHTS[:ID].
func parseACLEntry(text string, h *tar.Header) (aclEntry, error) {
	fields := strings.Split(text, ":")
	tags := map[string]uint16{"user": aclUser, "group": aclGroup, "mask": aclMask, "other": aclOther}
	e := aclEntry{Tag: tags[fields[0]], ID: math.MaxUint32} // the kernel's ID for an entry that names nobody
	if e.Tag == 0 || len(fields) < 3 || strings.Trim(fields[2], "rwx-") != "" || e.Tag >= aclMask && fields[1] != "" {
		return e, strconv.ErrSyntax
	}

	for bit, right := range "xwr" { // x is 1, w is 2 and r is 4
		if strings.ContainsRune(fields[2], right) {
			e.Rights |= 1 << bit
		}
	}

	who := fields[1]
	if who == "" {
		return e, nil
	}
	if len(fields) > 3 {
		who = fields[3]
	}

	id, err := strconv.ParseUint(who, 10, 32)
	if err != nil {
		id, err = strconv.ParseUint(idOf(e.Tag, who, h), 10, 32)
	}
	if err != nil {
		return e, fmt.Errorf("this host has no %s %s: create it, or make the archive with tar --xattrs, which records numbers", fields[0], who)
	}

	e.Tag, e.ID = 2*e.Tag, uint32(id)
	return e, nil
}

// idOf returns the number of a user or group, or "". The header has the numbers of the file's owner and group. Other
// names are looked up on this host, as GNU tar does.
func idOf(tag uint16, name string, h *tar.Header) string {
	switch {
	case tag == aclUser && name == h.Uname:
		return strconv.Itoa(h.Uid)
	case tag == aclGroup && name == h.Gname:
		return strconv.Itoa(h.Gid)
	case tag == aclUser:
		if u, err := user.Lookup(name); err == nil {
			return u.Uid
		}
	default:
		if g, err := user.LookupGroup(name); err == nil {
			return g.Gid
		}
	}
	return ""
}
