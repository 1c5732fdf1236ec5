package swarm

import (
	"regexp"
	"slices"
	"strings"
)

// rows returns the first column of the manual's table "Differences from Swarm".
func rows(manual string) []string {
	_, section, _ := strings.Cut(manual, "## Differences from Swarm\n")
	section, _, _ = strings.Cut(section, "\n## ")
	_, table, _ := strings.Cut(section, "---|\n")

	var cases []string
	for line := range strings.Lines(table) {
		if cells := strings.Split(line, "|"); len(cells) > 2 {
			cases = append(cases, strings.TrimSpace(cells[1]))
		}
	}
	return cases
}

// pattern describes differences by their field, and by the values that only Swarm or only minictl has.
type pattern struct{ field, swarm, ours *regexp.Regexp }

// What a side of a pattern often is.
const (
	anything = `(?s).*`
	nothing  = `[^\s\S]`
	zero     = `|0|false|\{\}`
)

func where(field, swarm, ours string) pattern {
	whole := func(expr string) *regexp.Regexp { return regexp.MustCompile(`^(?:` + expr + `)$`) }
	return pattern{whole(field), whole(swarm), whole(ours)}
}

// explain removes the values that the pattern accounts for.
func (p pattern) explain(d difference) difference {
	if p.field.MatchString(d.field()) {
		d.swarm = slices.DeleteFunc(slices.Clone(d.swarm), p.swarm.MatchString)
		d.ours = slices.DeleteFunc(slices.Clone(d.ours), p.ours.MatchString)
	}
	return d
}

// unexplained returns the differences that are neither incidental nor listed in the given rows of the manual.
func unexplained(found []difference, rows []string) []difference {
	patterns := slices.Clone(incidental)
	for _, row := range rows {
		patterns = append(patterns, documented[row]...)
	}

	var left []difference
	for _, d := range found {
		for _, p := range patterns {
			d = p.explain(d)
		}
		if len(d.swarm)+len(d.ours) > 0 {
			left = append(left, d)
		}
	}
	return left
}
