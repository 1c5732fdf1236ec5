// Package checkout tells which owners and modes a project's files have only because of who checked the project out, and where.
package checkout

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// Checkout describes the files of a folder that nobody has run chown or chmod on.
type Checkout struct {
	UID   int
	Umask fs.FileMode
	// HasModes is false on Windows, and on file systems that show every file as 0777, such as Windows' drives in WSL.
	HasModes bool
	// IsDesktop is set on a Mac, and without modes. Docker Desktop lets any user of a container use such files.
	IsDesktop bool
}

// Of describes the checkout that an ordinary file, such as compose.yaml, belongs to. If the file is missing, it assumes the usual.
func Of(file string) Checkout {
	c := Checkout{UID: os.Getuid(), Umask: 0o022, HasModes: runtime.GOOS != "windows", IsDesktop: runtime.GOOS != "linux"}
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || !c.HasModes {
		return c
	}

	if header, err := tar.FileInfoHeader(info, ""); err == nil { // the portable way to a file's owner
		c.UID = header.Uid
	}
	c.HasModes = info.Mode().Perm() != fs.ModePerm
	c.IsDesktop = c.IsDesktop || !c.HasModes
	c.Umask = 0o077 &^ WithExecute(info.Mode())
	return c
}

// Normalize returns the mode that a file would have under the umask 022. A mode that was set on purpose stays as it is.
func (c Checkout) Normalize(mode fs.FileMode) fs.FileMode {
	if mode.Type() == fs.ModeSymlink {
		return mode | fs.ModePerm // macOS applies the umask to links
	}

	if !c.IsDefault(mode) {
		return mode
	}
	return mode&^fs.ModePerm | unmasked(mode)&^0o022
}

// IsDefault reports whether a mode is what the checkout's umask gives.
func (c Checkout) IsDefault(mode fs.FileMode) bool { return mode.Perm() == unmasked(mode)&^c.Umask }

// Owns reports whether a file gets an owner without a chown. A CI job may run as another user than the one who checked it out.
func (c Checkout) Owns(uid int) bool { return uid == c.UID || uid == os.Getuid() }

func unmasked(mode fs.FileMode) fs.FileMode {
	if IsExecutable(mode) {
		return 0o777
	}
	return 0o666
}

// IsExecutable reports whether a mode has the one bit that git keeps.
func IsExecutable(mode fs.FileMode) bool { return mode&0o100 != 0 }

// WithExecute lets those execute a file who may read it.
func WithExecute(mode fs.FileMode) fs.FileMode { return mode | (mode&0o444)>>2 }

// Executables returns the files below dir that git records as executable, by their relative paths with slashes.
func Executables(ctx context.Context, dir string) map[string]bool {
	git := exec.CommandContext(ctx, "git", "ls-files", "--stage", "--recurse-submodules", "-z")
	git.Dir = dir
	out, _ := git.Output() // many projects are not in a repository

	paths := map[string]bool{}
	for entry := range strings.SplitSeq(string(out), "\x00") {
		if info, path, _ := strings.Cut(entry, "\t"); strings.HasPrefix(info, "100755 ") {
			paths[path] = true
		}
	}
	return paths
}

// IgnoresNone reports whether git ignores none of some paths below dir. It is false if git cannot tell.
func IgnoresNone(ctx context.Context, dir string, paths []string) bool {
	git := exec.CommandContext(ctx, "git", "check-ignore", "--stdin", "-z")
	git.Dir = dir
	git.Stdin = strings.NewReader("./" + strings.Join(paths, "\x00./"))
	exit, hasRun := errors.AsType[*exec.ExitError](git.Run())
	return hasRun && exit.ExitCode() == 1
}

// IsCommitted reports whether git tracks a file, and has it as it is.
func IsCommitted(ctx context.Context, file string) bool {
	git := exec.CommandContext(ctx, "git", "--no-optional-locks", "status", "--porcelain", "--ignored", "-uall", "--", filepath.Base(file))
	git.Dir = filepath.Dir(file)
	changes, err := git.Output()
	return err == nil && len(changes) == 0
}

// ContentAt returns what the checked-out branch had in a file at some time. It fails if the file is newer, or a shallow clone lacks
// the commit.
func ContentAt(ctx context.Context, file string, at time.Time) (content []byte, isKnown bool) {
	git := exec.CommandContext(ctx, "git", "rev-list", "-1", "--first-parent", "--before="+at.UTC().Format(time.RFC3339), "HEAD", "--")
	git.Dir = filepath.Dir(file)
	commit, err := git.Output()
	if err != nil || len(commit) == 0 {
		return nil, false
	}

	git = exec.CommandContext(ctx, "git", "cat-file", "blob", strings.TrimSpace(string(commit))+":./"+filepath.Base(file))
	git.Dir = filepath.Dir(file)
	content, err = git.Output()
	return content, err == nil
}

// Ignored returns those of some paths below root that git ignores. The path "." is root itself, which may be a file.
func Ignored(ctx context.Context, root string, paths []string) map[string]bool {
	dir, prefix := root, "./"
	if len(paths) == 1 && paths[0] == "." {
		dir, prefix, paths = filepath.Dir(root), "./"+filepath.Base(root), []string{""}
	}
	git := exec.CommandContext(ctx, "git", "check-ignore", "--stdin", "-z")
	git.Dir = dir
	git.Stdin = strings.NewReader(prefix + strings.Join(paths, "\x00"+prefix))
	out, _ := git.Output() // it fails if it ignores none, and outside a repository

	ignored := map[string]bool{}
	for path := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 }) {
		ignored[cmp.Or(strings.TrimPrefix(path, prefix), ".")] = true
	}
	return ignored
}

// CommitTimes returns the time of the last commit of each file below root that git has as it is, by its path. The path "." is root
// itself, which may be a file. The time is zero for a commit without a parent, because all files of a shallow clone seem to come from one.
func CommitTimes(ctx context.Context, root string) map[string]time.Time {
	times := commitTimesInRepository(ctx, root)

	// Git lists no files of a submodule or another nested repository.
	_ = fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != ".git" {
			return nil
		}
		if nested := filepath.Dir(name); nested != "." {
			for path, committed := range commitTimesInRepository(ctx, filepath.Join(root, nested)) {
				times[filepath.ToSlash(filepath.Join(nested, path))] = committed
			}
		}
		if entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return times
}

func commitTimesInRepository(ctx context.Context, root string) map[string]time.Time {
	isCommitted := map[string]bool{}
	for _, path := range listBelow(ctx, root, "ls-tree", "-r", "HEAD") {
		isCommitted[path] = true
	}
	for _, path := range listBelow(ctx, root, "diff", "--relative", "--no-renames", "HEAD") {
		delete(isCommitted, path)
	}

	// The log has a heading for each commit, the latest first, and then its paths. No path begins with a slash.
	times := map[string]time.Time{}
	var committed time.Time
	for _, entry := range listBelow(ctx, root, "log", "--relative", "--no-renames", "--first-parent", "-m", "--root",
		"--no-show-signature", "--format=/%ct %P", "HEAD") {
		if heading, isHeading := strings.CutPrefix(entry, "/"); isHeading {
			var seconds int64
			var parent string
			committed = time.Time{}
			if _, err := fmt.Sscan(heading, &seconds, &parent); err == nil {
				committed = time.Unix(seconds, 0)
			}
		} else if _, isDated := times[entry]; isCommitted[entry] && !isDated {
			times[entry] = committed
		}
	}
	return times
}

// listBelow returns the paths below root that a command of git lists. It returns none outside a repository.
func listBelow(ctx context.Context, root, command string, options ...string) (paths []string) {
	dir, below := pathspec(root)
	args := slices.Concat([]string{"--no-optional-locks", "--literal-pathspecs", command, "--name-only", "-z"}, options, []string{"--", below})
	git := exec.CommandContext(ctx, "git", args...)
	git.Dir = dir
	out, _ := git.Output()

	for path := range strings.FieldsFuncSeq(string(out), func(r rune) bool { return r == 0 }) {
		if path = strings.TrimPrefix(path, "\n"); path == below {
			path = "."
		}
		paths = append(paths, path)
	}
	return paths
}

// HidesEdits reports whether a path is in a shallow clone that cannot show that it is the same as in a commit, which may be empty.
func HidesEdits(ctx context.Context, root, commit string) bool {
	dir, below := pathspec(root)
	git := exec.CommandContext(ctx, "git", "rev-parse", "--is-shallow-repository")
	git.Dir = dir
	if answer, _ := git.Output(); strings.TrimSpace(string(answer)) != "true" {
		return false
	}

	git = exec.CommandContext(ctx, "git", "--literal-pathspecs", "diff-tree", "--quiet", "-r", "--end-of-options", commit, "HEAD", "--", below)
	git.Dir = dir
	return git.Run() != nil
}

// pathspec returns the directory in which to ask git about a file or directory, and its name there. A link stands for its target.
func pathspec(root string) (dir, name string) {
	if target, err := filepath.EvalSymlinks(root); err == nil {
		root = target
	}
	if info, err := os.Stat(root); err == nil && info.IsDir() {
		return root, "."
	}
	return filepath.Split(root)
}
