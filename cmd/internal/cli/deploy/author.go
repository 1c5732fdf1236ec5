package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"
)

// currentAuthor returns USER@MACHINE. Under sudo it is the user who typed the command.
func currentAuthor() string {
	name := os.Getenv("SUDO_USER")
	if u, err := user.Current(); name == "" && err == nil {
		name = u.Username
	}
	return strings.TrimPrefix(name+"@"+clientHostname(), "@")
}

func clientHostname() string {
	name, _ := os.Hostname() // only for people to read
	return name
}

// gitCommit returns the git commit that a folder has checked out, with "-dirty" if tracked files differ from it, or "".
// Unlike git describe it leaves .git as it is, which a service may mount.
func gitCommit(ctx context.Context, dir string) (commit string) {
	git := exec.CommandContext(ctx, "git", "--no-optional-locks", "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-uno")
	git.Dir = dir
	out, _ := git.Output() // many folders are no repository

	for line := range strings.Lines(string(out)) {
		if id, found := strings.CutPrefix(line, "# branch.oid "); found && !strings.HasPrefix(id, "(") { // "(initial)"
			commit = fmt.Sprintf("%.12s", id)
		}
		if commit != "" && !strings.HasPrefix(line, "#") {
			return commit + "-dirty"
		}
	}
	return commit
}
