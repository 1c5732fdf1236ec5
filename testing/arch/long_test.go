package arch

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// "make test" leaves the long tests out by name alone, so a test of the same name in an unlisted package would never run. The
// end-to-end tests have a run of their own, so their names cannot clash with other packages'.
func TestLongTestsAreListedWithTheirPackages(t *testing.T) {
	list, err := os.ReadFile("../long.txt")
	if err != nil {
		t.Fatal(err)
	}
	files, err := Read("../..")
	if err != nil {
		t.Fatal(err)
	}

	listed := map[string][]string{}
	for line := range strings.Lines(string(list)) {
		if dir, name, ok := strings.Cut(strings.TrimSpace(line), " "); ok && dir != "#" {
			listed[name] = append(listed[name], dir)
		}
	}

	const e2e = "testing/e2e"
	for name, dirs := range listed {
		var declared []string
		for _, f := range files {
			inSameRun := (path.Dir(f.Path) == e2e) == slices.Contains(dirs, e2e)
			if inSameRun && isTest(f.Path) && strings.Contains(f.Text, "\nfunc "+name+"(") {
				declared = append(declared, path.Dir(f.Path))
			}
		}

		slices.Sort(dirs)
		slices.Sort(declared)
		if !slices.Equal(dirs, declared) {
			t.Errorf("testing/long.txt lists %s for %v, but it is declared in %v", name, dirs, declared)
		}
	}
}
