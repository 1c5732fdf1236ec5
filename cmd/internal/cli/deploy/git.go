package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

var commitID = regexp.MustCompile(`^[0-9a-f]+$`)

// repository is a directory that may be in a git repository.
type repository string

// run returns the output of a git command. It does not write to .git, which a service may mount.
func (r repository) run(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks"}, args...)...)
	cmd.Dir = string(r)
	text, err := cmd.Output()
	return strings.TrimSuffix(string(text), "\n"), err
}

// git is run for a command whose failure is an answer.
func (r repository) git(ctx context.Context, args ...string) (out string, ok bool) {
	out, err := r.run(ctx, args...)
	return out, err == nil
}

// explainFailure returns git's own words for a repository that it cannot read, which include the cure for one of another owner. It
// returns nil if there is no repository, or no git.
func (r repository) explainFailure(err error) error {
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	if !hasExited || !r.exists() {
		return nil
	}
	var lines []string
	for line := range strings.Lines(string(exit.Stderr)) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return fmt.Errorf("git fails here:\n    %s", cmp.Or(strings.Join(lines, "\n    "), err.Error()))
}

// exists reports whether the directory, or one above it, has a .git.
func (r repository) exists() bool {
	dir, _ := filepath.EvalSymlinks(string(r))
	for dir = cmp.Or(dir, string(r)); ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, ".git")); err == nil {
			return true
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// ciBranches are the variables in which CI systems name the branch whose commit they have checked out.
var ciBranches = []string{"GITHUB_HEAD_REF", "GITHUB_REF_NAME", "CI_COMMIT_REF_NAME", "CI_COMMIT_BRANCH", "CIRCLE_BRANCH", "BUILDKITE_BRANCH"}

// ciTags are the variables that are set if a CI job runs for a tag. ciBranches may then have the tag's name.
var ciTags = []string{"CI_COMMIT_TAG", "CIRCLE_TAG", "BUILDKITE_TAG"}

// ciBranch returns the branch for which a CI job runs, or "".
func ciBranch() (branch string) {
	isSet := func(variable string) bool { return os.Getenv(variable) != "" }
	if os.Getenv("GITHUB_REF_TYPE") == "tag" || slices.ContainsFunc(ciTags, isSet) {
		return ""
	}
	for _, variable := range ciBranches {
		branch = cmp.Or(branch, os.Getenv(variable))
	}
	return branch
}

// pullRequestHead returns the last commit of a pull request, if head is GitHub's trial merge of that request, and otherwise "". GitHub
// makes a new merge for each push, and no later checkout has an earlier one.
func (r repository) pullRequestHead(ctx context.Context, head string) string {
	isTrialMerge := regexp.MustCompile(`^refs/pull/\d+/merge$`).MatchString(os.Getenv("GITHUB_REF"))
	if !isTrialMerge || !strings.HasPrefix(os.Getenv("GITHUB_SHA"), head) {
		return ""
	}
	if parents := r.parents(ctx); len(parents) == 2 {
		return parents[1]
	}
	return ""
}

// parents returns those of HEAD. A clone of depth 1 cannot resolve HEAD^, but the commit's own text names them.
func (r repository) parents(ctx context.Context) (commits []string) {
	text, _ := r.git(ctx, "cat-file", "commit", "HEAD")
	header, _, _ := strings.Cut(text, "\n\n")
	for _, match := range regexp.MustCompile(`(?m)^parent (\w{12})`).FindAllStringSubmatch(header, -1) {
		commits = append(commits, match[1])
	}
	return commits
}

// revision returns what is checked out. It is zero outside a repository. shipped is called only if there are untracked files.
func (r repository) revision(ctx context.Context, shipped func() []string) (revision api.Revision, _ error) {
	status, err := r.run(ctx, "status", "--porcelain=v2", "--branch", "--no-ahead-behind", "-uno")
	if err != nil {
		return api.Revision{}, r.explainFailure(err)
	}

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
		return api.Revision{}, nil
	}

	revision.Branch = cmp.Or(revision.Branch, ciBranch())
	revision.Commit = cmp.Or(r.pullRequestHead(ctx, revision.Commit), revision.Commit)
	last, isFetched := r.git(ctx, "log", "-1", "--no-show-signature", "--format=%ct %s", revision.Commit, "--")
	if !isFetched {
		last, _ = r.git(ctx, "log", "-1", "--no-show-signature", "--format=%ct %s")
	}
	seconds, subject, _ := strings.Cut(last, " ")
	revision.Subject = subject
	revision.Committed, _ = strconv.ParseInt(seconds, 10, 64) // zero is unknown
	if !r.isShallow(ctx) {                                    // a CI job's clone may have no branch of the remote
		pushedTo, _ := r.git(ctx, "for-each-ref", "--count=1", "--contains", revision.Commit, "refs/remotes")
		revision.IsUnpushed = pushedTo == ""
	}
	if isModified || r.shipsUntracked(ctx, shipped) {
		revision.Commit += api.DirtySuffix
	}
	return revision, nil
}

// identity returns what all checkouts of a project have in common.
func (r repository) identity(ctx context.Context) (identity api.Repository) {
	identity.Folder, _ = r.git(ctx, "rev-parse", "--show-prefix")
	if !r.isShallow(ctx) {
		first, _ := r.git(ctx, "rev-list", "--max-parents=0", "--first-parent", "HEAD")
		identity.FirstCommit = fmt.Sprintf("%.12s", first)
	}

	url, _ := r.git(ctx, "config", "remote.origin.url")
	identity.Origin = originOf(url)
	return identity
}

// originOf returns the OWNER/NAME of a remote's URL, which is the same for ssh and https.
func originOf(url string) string {
	url = strings.TrimSuffix(strings.TrimRight(url, "/."), ".git")
	url = url[strings.LastIndexByte(url, '@')+1:] // a token must not be stored
	url = strings.ReplaceAll(url, "/_git/", "/")  // Azure has that only in https URLs
	parts := strings.FieldsFunc(strings.ToLower(url), func(c rune) bool { return strings.ContainsRune(`/:\`, c) })
	return strings.Join(parts[max(0, len(parts)-2):], "/")
}

// hasCommit reports whether the clone has a release's commit, on any branch.
func (r repository) hasCommit(ctx context.Context, commit string) bool {
	commit = strings.TrimSuffix(commit, api.DirtySuffix)
	if !commitID.MatchString(commit) {
		return false
	}
	_, exists := r.git(ctx, "cat-file", "-e", commit+"^{commit}")
	return exists
}

func (r repository) isShallow(ctx context.Context) bool {
	answer, _ := r.git(ctx, "rev-parse", "--is-shallow-repository")
	return answer == "true"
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
//
// To deploy another branch is a choice. Without a branch, as at a tag, only a step back, in history or in time, is refused.
func (r repository) compareHistory(ctx context.Context, running *api.Release, next api.Revision) (hazard, doubt string) {
	commit := strings.TrimSuffix(running.Commit, api.DirtySuffix)
	nextCommit := strings.TrimSuffix(next.Commit, api.DirtySuffix)
	if !commitID.MatchString(commit) || commit == nextCommit {
		return "", ""
	}

	described := "the running commit " + commit
	if running.Author != "" {
		described += ", which " + running.Author + " has deployed"
	}
	if next.Commit == "" {
		return "this is no git checkout, or git is missing, so the files may be older than " + described + ": deploy from a clone", ""
	}

	hasBranches := r.isBranch(ctx, running.Branch) && r.isBranch(ctx, next.Branch)
	if hasBranches && running.Branch != next.Branch {
		return "", ""
	}

	missing, isKnown := r.git(ctx, "rev-list", "--count", "HEAD.."+commit)
	_, isBehind := r.git(ctx, "merge-base", "--is-ancestor", nextCommit, commit)
	isShallow := r.isShallow(ctx)
	hasOnlyTimes := isShallow || !isKnown && !hasBranches
	commits := missing + " commits"
	if missing == "1" {
		commits = "1 commit"
	}
	switch {
	case missing == "0", slices.Contains(r.parents(ctx), commit):
		return "", ""
	case isBehind:
		return fmt.Sprintf("this checkout goes %s back from %s: run git pull", commits, described), ""
	case hasOnlyTimes && next.Committed < running.Committed:
		return "this checkout is older than " + described + ": deploy the branch's latest commit", ""
	case isShallow && running.IsUnpushed:
		return "this shallow clone may lack " + described + ", and that commit was not pushed then: fetch the whole history", ""
	case isShallow:
		return "", "this clone is shallow, so it may lack " + described + ": fetch the whole history"
	case !hasBranches:
		return "", "this checkout does not build on " + described
	case r.hasRewritten(ctx, next.Branch, commit):
		return "", ""
	case isKnown:
		return fmt.Sprintf("this checkout lacks %s of %s: merge or rebase", commits, described), ""
	}
	return "this checkout does not have " + described + ": run git pull, or have that commit pushed", ""
}

// isBranch reports whether a Revision's Branch is one. A CI system may put a tag's name in the same variables, and not say so.
func (r repository) isBranch(ctx context.Context, name string) bool {
	_, isTag := r.git(ctx, "show-ref", "--verify", "--quiet", "refs/tags/"+name)
	return name != "" && !isTag
}

// hasRewritten reports whether this checkout's branch was at a commit, and has lost it only through an amendment or a rebase.
func (r repository) hasRewritten(ctx context.Context, branch, commit string) bool {
	reflog, _ := r.git(ctx, "log", "--walk-reflogs", "--no-show-signature", "--format=%H %gs", "refs/heads/"+branch, "--")
	isRewritten := false
	for entry := range strings.Lines(reflog) { // the newest first
		id, description, _ := strings.Cut(entry, " ")
		action, _, _ := strings.Cut(description, ":")
		switch {
		case strings.HasPrefix(id, commit):
			return isRewritten
		case action == "reset" || action == "branch":
			return false
		}
		isRewritten = isRewritten || strings.HasSuffix(action, "(amend)") || strings.HasSuffix(action, "(finish)")
	}
	return false
}
