// Package fields checks that no field of a request is accepted and ignored.
//
// [Walk] finds the fields by reflection, at any depth, and makes the request twice for each: without it and with it. The field
// must change the request's effect, unless a [Rule] expects something else. So a field that a newer version of the API adds fails
// the test until it is dealt with.
package fields

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Outcome is what a request led to.
type Outcome struct {
	Err      error
	Warnings []string
	Effect   any // compared as JSON; it must not be a mere copy of the request
}

// Rules are keyed by the end of a field's path, such as "Raft.ElectionTick". The longest key applies.
type Rules map[string]Rule

// Rule says how to set a field and what must follow. A struct with a Value or an expectation counts as one field.
type Rule struct {
	With  string // JSON for the enclosing struct: what the field needs beside it
	Value string // JSON, if not just any value is valid

	Refused string // the error calls the field this
	Warned  string // a warning calls the field this
	Tested  string // DIR:TEXT: the effect is beyond the Outcome, and a test in DIR, from the module's root, has TEXT
	Inert   string // why the field means nothing to a daemon
}

// Walk tries every field of T on top of base, which is a valid request in JSON.
func Walk[T any](t *testing.T, base string, rules Rules, try func(*T) Outcome) {
	t.Helper()
	used := map[string]bool{}

	for _, f := range rules.fields(reflect.TypeFor[T](), nil, used) {
		run := func(set bool) Outcome {
			req := new(T)
			if err := f.build(reflect.ValueOf(req).Elem(), base, set); err != nil {
				t.Fatalf("%s: %v", f, err)
			}
			return try(req)
		}
		if err := f[len(f)-1].rule.judge(run); err != nil {
			t.Errorf("%s: %v", f, err)
		}
	}

	for key := range rules {
		if !used[key] {
			t.Errorf("the rule for %s applies to no field", key)
		}
	}
}

func (r Rule) judge(run func(set bool) Outcome) error {
	switch {
	case r.Inert != "":
		return nil
	case r.Tested != "":
		return findTest(r.Tested)
	}

	without, with := run(false), run(true)
	added := func(before, after any, text string) bool {
		return !strings.Contains(fmt.Sprint(before), text) && strings.Contains(fmt.Sprint(after), text)
	}

	switch {
	case r.Refused != "":
		if !added(without.Err, with.Err, r.Refused) {
			return fmt.Errorf("not refused as %q: %s", r.Refused, fmt.Sprint(with.Err))
		}
	case with.Err != nil:
		return fmt.Errorf("refused unexpectedly: %w", with.Err)
	case r.Warned != "":
		if !added(without.Warnings, with.Warnings, r.Warned) {
			return fmt.Errorf("no warning of %q: %q", r.Warned, with.Warnings)
		}
	case without.Err != nil:
		return fmt.Errorf("nothing to compare with: %w", without.Err)
	default:
		return differ(without.Effect, with.Effect, run(false).Effect)
	}
	return nil
}

// differ checks that a field changes the effect, and that chance does not.
func differ(without, with, withoutAgain any) error {
	var texts []string
	for _, effect := range []any{without, with, withoutAgain} {
		b, err := json.Marshal(effect)
		if err != nil {
			return err
		}
		texts = append(texts, string(b))
	}

	switch {
	case texts[0] != texts[2]:
		return fmt.Errorf("the same request has two effects:\n%s\n%s", texts[0], texts[2])
	case texts[0] == texts[1]:
		return errors.New("accepted and ignored")
	}
	return nil
}

func findTest(ref string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	for ; root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}

	dir, text, _ := strings.Cut(ref, ":")
	files, _ := filepath.Glob(filepath.Join(root, dir, "*_test.go"))
	if !slices.ContainsFunc(files, func(file string) bool {
		b, err := os.ReadFile(file)
		return err == nil && filepath.Base(file) != "fields_test.go" && strings.Contains(string(b), text)
	}) {
		return fmt.Errorf("no test in %s has %q", dir, text)
	}
	return nil
}
