package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustParse(t *testing.T, name, text string) scenario {
	t.Helper()
	sc, err := parse(name, text)
	check(t, err)
	return sc
}

// written returns the scenarios that are the same in every run.
func written(t *testing.T) []scenario {
	t.Helper()
	files, err := filepath.Glob("testdata/scenarios/*.txt")
	check(t, err)

	var all []scenario
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		all = append(all, mustParse(t, strings.TrimSuffix(filepath.Base(file), ".txt"), string(text)))
	}
	return all
}

func manualRows(t *testing.T) []row {
	t.Helper()
	manual, err := os.ReadFile("../../docs/reference/compose.md")
	check(t, err)
	return rows(string(manual))
}

func TestManualAndPatternsHaveTheSameRows(t *testing.T) {
	table := manualRows(t)
	for name := range documented {
		if !slices.ContainsFunc(table, func(r row) bool { return r.name == name }) {
			t.Errorf("expected.go names the row %q, which the manual lacks", name)
		}
	}

	for _, r := range table {
		if len(documented[r.name]) == 0 {
			t.Errorf("expected.go lacks the manual's row %q", r.name)
		}
		if r.reason == "" {
			t.Errorf("the manual's row %q gives no reason", r.name)
		}
	}
}

func TestRowAllowsOnlyItsOwnDifference(t *testing.T) {
	table := manualRows(t)
	replaced := difference{key: "db-1 state", docker: "absent", ours: "running"}
	if _, listed := explain(table, "docker rm -f db-1", replaced); !listed {
		t.Error("a replica may come back after rm -f")
	}
	if _, listed := explain(nil, "docker rm -f db-1", replaced); listed {
		t.Error("a pattern counts without its row")
	}
	if name, listed := explain(table, "crash db", replaced); listed {
		t.Errorf("the row %q lets a crash make a new container", name)
	}
	if name, listed := explain(table, "compose restart db", difference{key: "db-1 ID", docker: "kept", ours: "new"}); listed {
		t.Errorf("the row %q lets compose restart make a new container", name)
	}
}

func TestCompare(t *testing.T) {
	docker := facts{"a state": "exited", "a ExitCode": "3", "a RestartCount": restartCount(0, 1), "b RestartCount": restartCount(0, 1)}
	ours := facts{"a state": "running", "a RestartCount": restartCount(4, 5), "b RestartCount": restartCount(4, 4)}

	found, compared := compare(docker, ours)
	want := []difference{{"a state", "exited", "running"}, {"b RestartCount", "1 (+1)", "4 (+0)"}}
	if !slices.Equal(found, want) || compared != 3 {
		t.Errorf("compared %d facts and found %v, want 3 and %v", compared, found, want)
	}
}

func TestWrittenScenariosHaveEveryVerb(t *testing.T) {
	var used []string
	for _, sc := range written(t) {
		for _, s := range sc.steps {
			used = append(used, s.verb)
		}
	}

	for _, verb := range slices.Concat(plainVerbs, serviceVerbs, commandVerbs) {
		if !slices.Contains(used, verb) {
			t.Errorf("no written scenario has the step %s", verb)
		}
	}
}

func TestSeedFixesTheScenario(t *testing.T) {
	text := randomScenario(7, 200)
	if text != randomScenario(7, 200) || text == randomScenario(8, 200) {
		t.Error("a scenario must depend on its seed, and on nothing else")
	}
	mustParse(t, "seed7", text)
}
