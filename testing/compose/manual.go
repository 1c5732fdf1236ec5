package compose

import (
	"regexp"
	"slices"
	"strings"
)

// row is a row of the manual's table "Differences from compose".
type row struct{ name, reason string }

// rows reads the table. A row's name is its first cell, and its reason is the last.
func rows(manual string) []row {
	_, section, _ := strings.Cut(manual, "## Differences from compose\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, table, _ := strings.Cut(section, "---|\n")

	var all []row
	for line := range strings.Lines(table) {
		if cells := strings.Split(line, "|"); len(cells) > 3 {
			all = append(all, row{name: strings.TrimSpace(cells[1]), reason: strings.TrimSpace(cells[len(cells)-2])})
		}
	}
	return all
}

// pattern describes differences by their event, their key and their two values.
type pattern struct{ event, key, docker, ours *regexp.Regexp }

const anything = `(?s).*`

func after(event, key, docker, ours string) pattern {
	whole := func(expr string) *regexp.Regexp { return regexp.MustCompile(`^(?:` + expr + `)$`) }
	return pattern{whole(event), whole(key), whole(docker), whole(ours)}
}

func always(key, docker, ours string) pattern { return after(anything, key, docker, ours) }

func (p pattern) matches(event string, d difference) bool {
	return p.event.MatchString(event) && p.key.MatchString(d.key) && p.docker.MatchString(d.docker) && p.ours.MatchString(d.ours)
}

// explain returns the name of the first row that allows a difference after an event.
func explain(table []row, event string, d difference) (name string, found bool) {
	for _, r := range table {
		if slices.ContainsFunc(documented[r.name], func(p pattern) bool { return p.matches(event, d) }) {
			return r.name, true
		}
	}
	return "", false
}
