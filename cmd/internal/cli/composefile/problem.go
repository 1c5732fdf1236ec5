package composefile

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/composefile/yamlpos"
)

// problem is something in the files that cannot be honoured.
type problem struct {
	key  []string // services, web, gpus
	text string   // why, and what to do instead
}

// problemList collects the problems of one translation.
type problemList []problem

func (l *problemList) refuse(key []string, format string, args ...any) {
	*l = append(*l, problem{key, fmt.Sprintf(format, args...)})
}

// reporter records the problems and the notes of one service.
type reporter struct {
	name     string // in the files
	fullName string
	problems *problemList
	app      *Application
}

// refuse records a problem with a dotted key below the service.
func (r reporter) refuse(key, format string, args ...any) {
	below := strings.FieldsFunc(key, func(r rune) bool { return r == '.' })
	r.problems.refuse(append([]string{"services", r.name}, below...), format, args...)
}

// note adds a note that is about the service.
func (r reporter) note(format string, args ...any) {
	r.app.Note(r.fullName, fmt.Sprintf(format, args...))
}

// refusal lists problems in one error, in the order of the files.
func (p *Project) refusal(problems []problem) error {
	type entry struct {
		yamlpos.Position
		text string
	}

	var entries []entry
	documents := p.documents()
	for _, pr := range problems {
		entries = append(entries, entry{yamlpos.Locate(documents, pr.key), strings.Join(pr.key, ".") + ": " + pr.text})
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.text, b.text))
	})

	var lines strings.Builder
	for _, e := range slices.Compact(entries) {
		at := p.shown(cmp.Or(e.File, p.files[0].Filename))
		if e.Line > 0 {
			at += fmt.Sprint(":", e.Line)
		}
		fmt.Fprintf(&lines, "\n  %s: %s", at, e.text)
	}
	return fmt.Errorf("cannot deploy %s as it is written:%s", p.Name, &lines)
}

var complaint = regexp.MustCompile(`^validating .+?: (\S+\.\S+) (.+)$`)

// located gives a line to the loader's complaint about a key, and plain words if the key is unknown.
func (p *Project) located(err error) error {
	m := complaint.FindStringSubmatch(err.Error())
	if m == nil {
		return err
	}

	key, text := m[1], m[2]
	if text == "false schema" {
		text = "compose has no such key: check its spelling and indentation"
	}
	if at := yamlpos.Locate(p.documents(), strings.Split(key, ".")); at.Line > 0 {
		return fmt.Errorf("%s:%d: %s: %s", p.shown(at.File), at.Line, key, text)
	}
	return err
}

// shown returns a path as messages name it: from the project's folder if it is inside.
func (p *Project) shown(path string) string {
	if rel, err := filepath.Rel(p.Dir, path); err == nil && within(path, p.Dir) {
		return rel
	}
	return path
}

// documents returns the project's files, each after those that it includes.
func (p *Project) documents() []yamlpos.Document {
	var all []yamlpos.Document
	seen := map[string]bool{}

	var add func(d yamlpos.Document)
	add = func(d yamlpos.Document) {
		if seen[d.File] {
			return
		}
		seen[d.File] = true

		_, includes := yamlpos.LookUp(d.Root, "include")
		for _, n := range yamlpos.Items(includes) {
			if _, paths := yamlpos.LookUp(n, "path"); paths != nil {
				n = paths
			}
			for _, path := range yamlpos.Items(n) {
				add(d.Beside(path.Value))
			}
		}
		all = append(all, d)
	}

	for _, f := range p.files {
		add(yamlpos.New(f.Filename, f.Content))
	}
	return all
}
