package composefile

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/checkout"
)

// Two checkouts of one commit differ in the files that git ignores. Such a difference need not be an edit.

// splitIgnored divides the files below root into those that every checkout has, and those that git ignores. It drops the files of
// file managers, which often only one machine's git is told to ignore.
func splitIgnored(ctx context.Context, root string, all []file) (shared, ignored []file) {
	var names []string
	for _, f := range all {
		names = append(names, f.name)
	}
	isIgnored := checkout.Ignored(ctx, root, names)

	for _, f := range all {
		switch {
		case isOfFileManager(f.name):
		case isIgnored[f.name]:
			ignored = append(ignored, f)
		default:
			shared = append(shared, f)
		}
	}
	return shared, ignored
}

// isOfFileManager reports whether macOS or Windows creates such a file unasked.
func isOfFileManager(name string) bool {
	base := path.Base(name)
	return slices.Contains([]string{".DS_Store", "Thumbs.db", "desktop.ini"}, base) || strings.HasPrefix(base, "._")
}
