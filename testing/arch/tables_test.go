package arch

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestFailureTable(t *testing.T) { checkTables(t, "../FAILURES.md", 25) }

func TestNetworkTable(t *testing.T) { checkTables(t, "../NETWORKS.md", 42) }

// TestWorkerTable checks that every claim about a compromised worker names tests that exist.
func TestWorkerTable(t *testing.T) {
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}

	_, table, _ := strings.Cut(string(text), "| | It can | It cannot |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	if table == "" {
		t.Fatal("there is no table")
	}

	declared := declaredTests(t)
	for row := range strings.Lines(table) {
		for _, cell := range strings.Split(row, " | ")[1:] {
			tests := testName.FindAllString(cell, -1)
			if len(tests) == 0 || slices.ContainsFunc(tests, func(name string) bool { return !declared[name] }) {
				t.Errorf("a test is missing: %s", cell)
			}
		}
	}
}

var testName = regexp.MustCompile(`\b[a-z0-9]+\.Test\w+`)

// checkTables checks that file has want numbered entries (headings or rows), that each has a row, and that every row
// names existing tests or says "none yet".
func checkTables(t *testing.T, file string, want int) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var (
		declared = declaredTests(t)
		numbered = regexp.MustCompile(`^(\| \d+ .*\|.*\|.*\||## \d+\. )`)
		entries  int
		newEntry bool // a numbered entry has begun, and has no row yet
	)
	for line := range strings.Lines(string(text)) {
		newEntry = newEntry || numbered.MatchString(line)
		if !strings.HasPrefix(line, "| ") || strings.Contains(line, "| tests |") {
			continue
		}
		if newEntry {
			entries, newEntry = entries+1, false
		}

		tests := testName.FindAllString(line, -1)
		if len(tests) == 0 && !strings.Contains(line, "none yet") {
			t.Errorf(`neither a test nor "none yet": %s`, line)
		}
		for _, name := range tests {
			if !declared[name] {
				t.Errorf("there is no %s: %s", name, line)
			}
		}
	}

	if entries != want {
		t.Errorf("%d numbered entries with rows, want %d", entries, want)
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
