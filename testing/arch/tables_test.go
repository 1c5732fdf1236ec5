package arch

import (
	"os"
	"path"
	"regexp"
	"testing"
)

// TestTablesNameTests checks that the tests exist which the tables give as evidence.
func TestTablesNameTests(t *testing.T) {
	declared := declaredTests(t)
	for _, file := range []string{"../FAILURES.md", "../NETWORKS.md", "../WORKERS.md"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range regexp.MustCompile(`\b[a-z0-9]+\.Test\w+`).FindAllString(string(text), -1) {
			if !declared[name] {
				t.Errorf("%s: there is no %s", file, name)
			}
		}
	}
}

// declaredTests returns the set of all tests in the tree, each as directory.TestName.
func declaredTests(t *testing.T) map[string]bool {
	t.Helper()
	files, err := Read("../..")
	if err != nil {
		t.Fatal(err)
	}

	tests := map[string]bool{}
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	for _, f := range files {
		for _, m := range declaration.FindAllStringSubmatch(f.Text, -1) {
			tests[path.Base(path.Dir(f.Path))+"."+m[1]] = true
		}
	}
	return tests
}
