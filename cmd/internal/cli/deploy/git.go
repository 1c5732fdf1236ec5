package deploy

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// repository is a directory that may be in a git repository.
type repository string

// git returns a command's output. It does not write to .git, which a service may mount.
func (r repository) git(ctx context.Context, args ...string) (out string, ok bool) {
	cmd := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks"}, args...)...)
	cmd.Dir = string(r)
	text, err := cmd.Output()
	return strings.TrimSuffix(string(text), "\n"), err == nil
}

// ciBranches are the variables in which CI systems name the branch whose commit they have checked out.
var ciBranches = []string{"GITHUB_HEAD_REF", "GITHUB_REF_NAME", "CI_COMMIT_REF_NAME", "CI_COMMIT_BRANCH", "CIRCLE_BRANCH", "BUILDKITE_BRANCH"}

// revision returns what is checked out. It is zero outside a repository. shipped is called only if there are untracked files.
func (r repository) revision(ctx context.Context, shipped func() []string) (revision api.Revision) {
	status, _ := r.git(ctx, "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-uno")
	isModified := false
	for line := range strings.SplitSeq(status, "\n") {
		// Git writes "(initial)" before the first commit, and "(detached)" without a branch.
		if id, found := strings.CutPrefix(line, "# branch.oid "); found && !strings.HasPrefix(id, "(") {
			revision.Commit = fmt.Sprintf("%.12s", id)
		}
		if branch, found := strings.CutPrefix(line, "# branch.head "); found && !strings.HasPrefix(branch, "(") {
			revision.Branch = branch
		}
		isModified = isModified || !strings.HasPrefix(line, "#")
	}
	if revision.Commit == "" {
		return api.Revision{}
	}

	for _, variable := range ciBranches {
		revision.Branch = cmp.Or(revision.Branch, os.Getenv(variable))
	}
	revision.Subject, _ = r.git(ctx, "log", "-1", "--no-show-signature", "--format=%s")
	if isModified || r.shipsUntracked(ctx, shipped) {
		revision.Commit += api.DirtySuffix
	}
	return revision
}

// shipsUntracked reports whether a file that git neither tracks nor ignores is among some paths, or below one.
func (r repository) shipsUntracked(ctx context.Context, shipped func() []string) bool {
	listed, _ := r.git(ctx, "ls-files", "--others", "--exclude-standard", "-z", ":/")
	if listed == "" {
		return false
	}

	isShipped := map[string]bool{}
	for _, path := range shipped() {
		isShipped[filepath.Clean(path)] = true
	}
	return slices.ContainsFunc(strings.Split(strings.TrimSuffix(listed, "\x00"), "\x00"), func(name string) bool {
		path := filepath.Join(string(r), name)
		for !isShipped[path] && path != filepath.Dir(path) {
			path = filepath.Dir(path)
		}
		return isShipped[path]
	})
}

// compareHistory says how the checkout fails to build on the running release. A hazard is certain, and a doubt is not.
func (r repository) compareHistory(ctx context.Context, running *api.Release, next api.Revision) (hazard, doubt string) {
	if running == nil {
		return "", ""
	}
	commit := strings.TrimSuffix(running.Commit, api.DirtySuffix)
	if !regexp.MustCompile(`^[0-9a-f]+$`).MatchString(commit) || commit == strings.TrimSuffix(next.Commit, api.DirtySuffix) {
		return "", ""
	}

	described := "the running commit " + commit
	if running.Author != "" {
		described += ", which " + running.Author + " has deployed"
	}
	if next.Commit == "" {
		return "", "this is no git checkout, so it may be older than " + described
	}

	missing, isKnown := r.git(ctx, "rev-list", "--count", "HEAD.."+commit)
	_, isBehind := r.git(ctx, "merge-base", "--is-ancestor", "HEAD", commit)
	shallow, _ := r.git(ctx, "rev-parse", "--is-shallow-repository")
	commits := missing + " commits"
	if missing == "1" {
		commits = "1 commit"
	}
	switch {
	case missing == "0":
		return "", ""
	case isBehind:
		return fmt.Sprintf("this checkout goes %s back from %s: run git pull", commits, described), ""
	case shallow == "true":
		return "", "this clone is shallow, so it may be older than " + described + ": fetch the whole history"
	case isKnown:
		return fmt.Sprintf("this checkout lacks %s of %s: merge or rebase", commits, described), ""
	}
	return "this checkout does not have " + described + ": run git pull, or have that commit pushed", ""
}
