package bake

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// wholePackages returns a layer with Debian's packages and their dependencies, for programs that load more than libraries.
// The packages' installation scripts are not run. extra replaces files of the same path.
func wholePackages(ctx context.Context, packages []string, extra ...File) ([]byte, error) {
	root, err := os.MkdirTemp("", "minictl-"+packages[0]+"-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(root)

	all, err := withDependencies(ctx, packages)
	if err != nil {
		return nil, err
	}
	if err := FetchDebian(ctx, root, all...); err != nil {
		return nil, err
	}

	// Since Debian 13, the packages rely on these links.
	for _, dir := range []string{"lib", "lib64"} {
		if err := os.Symlink("usr/"+dir, filepath.Join(root, dir)); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
	}
	for _, f := range extra {
		if err := os.WriteFile(filepath.Join(root, f.Path), f.Body, fs.FileMode(f.Mode)); err != nil {
			return nil, err
		}
	}

	// LLVM is left out, so PostgreSQL's JIT module must go too. Otherwise costly queries fail, such as the one of pg_rewind.
	tar := exec.CommandContext(ctx, "tar", "-c", "-C", root, "--sort=name", "--mtime="+Epoch().Format(time.RFC3339), "--owner=0", "--group=0",
		"--exclude=./usr/share/doc", "--exclude=./usr/share/man", "--exclude=./usr/share/locale", "--exclude=llvmjit.so", ".")
	tar.Stderr = os.Stderr
	return tar.Output()
}

// installerPackage matches large packages that only installation scripts or PostgreSQL's JIT compiler need.
var installerPackage = regexp.MustCompile(`perl|^(dpkg|tar|debconf|ucf|usrmerge|mariadb-client|locales)$|^lib(llvm|z3)`)

// withDependencies returns what apt would install for the packages on an empty system.
func withDependencies(ctx context.Context, packages []string) ([]string, error) {
	args := []string{"install", "--simulate", "--no-install-recommends", "-o", "Dir::State::Status=/dev/null"}
	out, err := exec.CommandContext(ctx, "apt-get", slices.Concat(args, packages)...).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list what Debian's %v need (try apt-get update): %w: %s", packages, err, out)
	}

	var all []string
	for line := range strings.Lines(string(out)) {
		rest, isInstalled := strings.CutPrefix(line, "Inst ")
		name, _, _ := strings.Cut(rest, " ")
		if isInstalled && !installerPackage.MatchString(name) {
			all = append(all, name)
		}
	}
	return all, nil
}
