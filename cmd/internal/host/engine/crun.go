package engine

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	containerdfs "github.com/containerd/continuity/fs"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// adaptToImageForCrun handles two things in an image on which crun fails with a misleading message: a mount target that
// is a dangling symlink, and a script with Windows line ends. Looking for them requires mounting the image, so it is
// skipped for a container that has no mounts of its own and runs a program from the PATH.
func (b *taskBuilder) adaptToImageForCrun(ctx context.Context, s *container.Spec, spec *specs.Spec) error {
	var program string
	if command := slices.Concat(s.Config.Entrypoint, s.Config.Cmd); len(command) > 0 {
		program = command[0]
	}
	mayBeScript := strings.Contains(program, "/") || strings.HasSuffix(program, ".sh")
	if !mayBeScript && len(s.Mounts) == 0 {
		return nil
	}

	return b.files.ReadRootFS(ctx, s.ID, func(root string) error {
		resolveDanglingTargets(root, spec.Mounts)
		return checkLineEnds(root, spec, program)
	})
}

// resolveDanglingTargets follows the links in mounts' targets that lead nowhere. runc creates what they point to, and crun does not.
func resolveDanglingTargets(root string, mounts []specs.Mount) {
	for i, m := range mounts {
		if isMountedOver(mounts[:i], m.Destination) {
			continue
		}
		resolved, err := containerdfs.RootPath(root, m.Destination)
		if err != nil {
			continue // crun reports a loop of links
		}
		if _, err := os.Lstat(resolved); errors.Is(err, fs.ErrNotExist) {
			mounts[i].Destination = strings.TrimPrefix(resolved, root)
		}
	}
}

// isMountedOver reports whether a mount hides the image's file at a path.
func isMountedOver(mounts []specs.Mount, path string) bool {
	return slices.ContainsFunc(mounts, func(m specs.Mount) bool { return strings.HasPrefix(path+"/", m.Destination+"/") })
}

// crlfInterpreter matches a first line in which the kernel takes a carriage return for part of the interpreter's name.
var crlfInterpreter = regexp.MustCompile(`^#![ \t]*\S+\r\n`)

// checkLineEnds refuses a script of the image that cannot start because it has Windows' line ends.
func checkLineEnds(root string, spec *specs.Spec, program string) error {
	for _, path := range placesOf(program, spec.Process) {
		resolved, err := containerdfs.RootPath(root, path)
		if err != nil || isMountedOver(spec.Mounts, path) || isMountedOver(spec.Mounts, strings.TrimPrefix(resolved, root)) {
			return nil //nolint:nilerr // the image does not tell what will run
		}
		head, found := readHead(resolved)
		if crlfInterpreter.Match(head) {
			return apierror.Invalid("exec %s: no such file or directory: the script has Windows line ends (CRLF): convert them to LF, "+
				"for example with `* text=auto eol=lf` in .gitattributes, and build the image again", path)
		}
		if found {
			return nil
		}
	}
	return nil
}

// placesOf returns the paths at which a process looks for its program, in order.
func placesOf(program string, process *specs.Process) (paths []string) {
	if filepath.IsAbs(program) {
		return []string{program}
	}
	if strings.Contains(program, "/") {
		return []string{filepath.Join(process.Cwd, program)}
	}

	for _, variable := range process.Env {
		if dirs, isPath := strings.CutPrefix(variable, "PATH="); isPath {
			for _, dir := range filepath.SplitList(dirs) {
				paths = append(paths, filepath.Join(dir, program))
			}
		}
	}
	return paths
}

// readHead returns the start of a regular file.
func readHead(path string) (head []byte, found bool) {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return nil, false
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, false
	}
	defer f.Close()

	head, _ = io.ReadAll(io.LimitReader(f, 256)) // as much as the kernel reads
	return head, true
}
