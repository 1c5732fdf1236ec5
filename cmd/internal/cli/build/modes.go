package build

import (
	"cmp"
	"context"
	"io/fs"
	"path/filepath"

	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// The modes of copied files are part of an image. So that a project gives the same image under any umask, a Job sends its files as the
// umask 022 would leave them. minictl build sends them as they are, like docker.

// checkoutOf describes the checkout of a build's context.
func (o *options) checkoutOf(where string) checkout.Checkout {
	return checkout.Of(cmp.Or(o.file, filepath.Join(where, "Dockerfile")))
}

// fileView returns the path and the mode that a file has on some machine.
type fileView func(*source) (path string, mode fs.FileMode)

func localView(f *source) (string, fs.FileMode) { return f.Path, f.Permissions }

// normalView shows files as Linux does under the umask 022.
func normalView(ctx context.Context, c checkout.Checkout) fileView {
	executables := map[string]map[string]bool{} // by context
	return func(f *source) (string, fs.FileMode) {
		path := filepath.ToSlash(f.Path)
		mode := c.Normalize(f.Permissions)
		if c.HasModes || !mode.IsRegular() {
			return path, mode
		}

		if executables[f.dir] == nil {
			executables[f.dir] = checkout.Executables(ctx, f.dir)
		}
		if !executables[f.dir][path] {
			mode &^= 0o111
		}
		return path, mode
	}
}
