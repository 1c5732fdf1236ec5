package oci

import (
	"bytes"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// User resolves -u against the container's passwd and group files, and also returns the home directory. The files may
// be nil for numeric IDs and for the empty user, which is root. extra has the groups of --group-add.
func User(requested string, passwd, group []byte, extra []string) (specs.User, string, error) {
	defaults := &user.ExecUser{Home: "/"}
	u, err := user.GetExecUser(requested, defaults, bytes.NewReader(passwd), bytes.NewReader(group))
	if err != nil {
		return specs.User{}, "", errdefs.ErrInvalidArgument.WithMessage(err.Error())
	}

	out := specs.User{UID: uint32(u.Uid), GID: uint32(u.Gid)}
	// The primary group is also a supplementary one. Otherwise a process could shed it by running a set-group-ID
	// program, and reach files that are denied to that group (CVE-2022-36109).
	groups := append([]int{u.Gid}, u.Sgids...)
	if len(extra) > 0 {
		gids, err := user.GetAdditionalGroups(extra, bytes.NewReader(group))
		if err != nil {
			return specs.User{}, "", errdefs.ErrInvalidArgument.WithMessage(err.Error())
		}
		groups = append(groups, gids...)
	}

	for _, g := range groups {
		if !slices.Contains(out.AdditionalGids, uint32(g)) {
			out.AdditionalGids = append(out.AdditionalGids, uint32(g))
		}
	}

	home := u.Home
	if out.UID == 0 && len(passwd) == 0 {
		home = "/root"
	}
	return out, home, nil
}

// NeedsFiles reports whether User has to look up a name in the container's files.
func NeedsFiles(requested string, extra []string) bool {
	numeric := func(s string) bool { return strings.Trim(s, "0123456789") == "" }
	u, g, _ := strings.Cut(requested, ":")
	if !numeric(u) || !numeric(g) {
		return true
	}
	for _, e := range extra {
		if !numeric(e) {
			return true
		}
	}
	return false
}
