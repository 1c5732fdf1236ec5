package deploy

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

func TestMovedFolder(t *testing.T) {
	root := t.TempDir()
	for _, name := range []string{"store", "acme"} {
		if err := os.Mkdir(filepath.Join(root, name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	here := requester.Machine() + ":" + root
	ours := api.Repository{FirstCommit: "a1", Folder: "store/"}

	for what, tc := range map[string]struct {
		name, source string
		repo         api.Repository
		want         bool
	}{
		"a folder that is gone":       {"shop", here + "/shop", api.Repository{}, true},
		"one that is still there":     {"acme", here + "/acme", api.Repository{}, false},
		"a temporary folder":          {"shop", here + "/tmp1", api.Repository{}, false},
		"another machine's":           {"shop", "x" + here + "/shop", api.Repository{}, false},
		"another repository's":        {"shop", here + "/shop", api.Repository{FirstCommit: "b2"}, false},
		"gone from the repository":    {"shop", "ci:/builds/shop", api.Repository{FirstCommit: "a1", Folder: "shop/"}, true},
		"beside it in the repository": {"acme", "ci:/builds/acme", api.Repository{FirstCommit: "a1", Folder: "acme/"}, false},
	} {
		stack := api.Stack{Name: tc.name, StackSite: api.StackSite{Source: tc.source, Repository: tc.repo}}
		if hasMoved(stack, filepath.Join(root, "store"), ours) != tc.want {
			t.Errorf("%s: want %t", what, tc.want)
		}
	}
}
