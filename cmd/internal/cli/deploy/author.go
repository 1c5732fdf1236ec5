package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"
)

// currentAuthor returns USER@MACHINE, which tells people who has made a deploy. Under sudo, USER is the invoking user.
func currentAuthor() string {
	name := os.Getenv("SUDO_USER")
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	return strings.TrimPrefix(name+"@"+clientHostname(), "@")
}

func clientHostname() string {
	name, _ := os.Hostname() // the name is only informational, so it may be empty
	return name
}

// gitCommit returns the short ID of the commit that is checked out in dir, or "" if there is none. It appends "-dirty"
// if tracked files are modified.
func gitCommit(ctx context.Context, dir string) (commit string) {
	// Unlike git describe, this command does not write to .git, which a service may mount.
	git := exec.CommandContext(ctx, "git", "--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-uno")
	git.Dir = dir
	out, _ := git.Output() // many projects are not in a repository

	for line := range strings.Lines(string(out)) {
		// Before the first commit, the ID is "(initial)".
		if id, found := strings.CutPrefix(line, "# branch.oid "); found && !strings.HasPrefix(id, "(") {
			commit = fmt.Sprintf("%.12s", id)
		}
		isModifiedFile := !strings.HasPrefix(line, "#")
		if commit != "" && isModifiedFile {
			return commit + "-dirty"
		}
	}
	return commit
}
