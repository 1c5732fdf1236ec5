package main

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
)

// pair holds minictl's sample and the one it is compared with, which may be empty.
type pair struct{ ours, theirs sample }

// add keeps one more value of an engine.
func (p *pair) add(e *engine, v float64) {
	if e.name == ourName {
		p.ours = append(p.ours, v)
		return
	}
	p.theirs = append(p.theirs, v)
}

// figure is one line of the table.
type figure struct {
	what   string
	values sample
	format string // of a value, such as "%.0f ms"
	more   bool   // more is better, and targets are lower bounds

	target float64 // in the same unit, or 0 for none
	none   bool    // the target is 0
	always bool    // the target holds for the worst value, not the median

	against string  // what peer measures, or "" for the other engine
	peer    sample  // the same work in the same rounds
	ratio   float64 // the target relative to peer, or 0 for none
}

// versus returns a figure that compares minictl with the other engine.
func versus(what string, p pair, ratio float64) figure {
	return figure{what: what, values: p.ours, peer: p.theirs, ratio: ratio}
}

// table is the figures as markdown, each with the load at the time it was taken.
type table struct {
	lines []string
	peer  string // the other engine's name
	alone string // why there is none, or ""
}

func (t *table) add(f figure) {
	if len(f.values) == 0 {
		return
	}

	f.format = cmp.Or(f.format, "%.0f ms")
	if f.against == "" && t.peer == otherName {
		f.ratio = 0 // those targets are Docker's
	}

	var worst, peer, ratio string
	if len(f.values) > 1 {
		worst = fmt.Sprintf(f.format, f.worst())
	}
	if f.compared() {
		peer = fmt.Sprintf("%s: "+f.format, cmp.Or(f.against, t.peer), f.peer.median())
		ratio = cell(f.values.over(f.peer), "%.2f")
	}

	cells := []string{f.what, cell(f.values, f.format), worst, peer, ratio, f.verdict(), fmt.Sprint(len(f.values)), load()}
	t.lines = append(t.lines, "| "+strings.Join(cells, " | ")+" |")
}

// cell formats the median, and its interval without the unit.
func cell(s sample, format string) string {
	text := "**" + fmt.Sprintf(format, s.median()) + "**"
	if i := s.interval(); i.bounded() {
		number, _, _ := strings.Cut(format, " ")
		text += fmt.Sprintf(" ("+number+" to "+number+")", i.low, i.high)
	}
	return text
}

func (f figure) compared() bool { return f.peer.median() > 0 }

func (f figure) worst() float64 {
	if f.more {
		return slices.Min(f.values)
	}
	return slices.Max(f.values)
}

// verdict formats the targets and whether they were met.
func (f figure) verdict() string {
	sign := "≤ "
	if f.more {
		sign = "≥ "
	}

	var out []string
	say := func(s sample, target float64, format string) {
		i := s.interval()
		if len(s) == 1 { // a size or a count
			i = interval{s[0], s[0]}
		}
		out = append(out, sign+fmt.Sprintf(format, target)+": "+i.verdict(target, f.more))
	}

	if f.always {
		say(sample{f.worst()}, f.target, f.format+" at worst")
	} else if f.target > 0 || f.none {
		say(f.values, f.target, f.format)
	}
	if f.ratio > 0 && f.compared() {
		say(f.values.over(f.peer), f.ratio, "%.2f of it")
	}
	return strings.Join(out, ", ")
}

// String formats the table.
func (t table) String() string {
	if len(t.lines) == 0 {
		return ""
	}

	out := fmt.Sprintf("| figure | median (95 %% interval) | worst | against | ratio (95 %% interval) | target | rounds | load on %d CPUs |\n",
		runtime.NumCPU())
	out += "|---|---|---|---|---|---|---|---|\n" + strings.Join(t.lines, "\n") + "\n"
	if t.alone != "" {
		out += "\nDocker was not measured: " + t.alone + ".\n"
	}
	return out
}

// load returns the one-minute load average, which shows how far a figure can be trusted.
func load() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "?"
	}
	first, _, _ := strings.Cut(string(b), " ")
	return first
}
