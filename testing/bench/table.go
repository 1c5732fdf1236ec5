package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
)

// sample holds the repeated measurements of one figure.
type sample []float64

func (s sample) sorted() sample { return slices.Sorted(slices.Values(s)) }

// median returns the median, or 0 for an empty sample.
func (s sample) median() float64 {
	o := s.sorted()
	switch n := len(o); {
	case n == 0:
		return 0
	case n%2 == 0:
		return (o[n/2-1] + o[n/2]) / 2
	default:
		return o[n/2]
	}
}

// spread formats the minimum and maximum. It returns "" for fewer than two values.
func (s sample) spread(format string) string {
	if len(s) < 2 {
		return ""
	}
	o := s.sorted()
	return fmt.Sprintf(format+" to "+format, o[0], o[len(o)-1])
}

// cell formats the median, range and count.
func (s sample) cell(format string) string {
	if len(s) == 0 {
		return ""
	}
	c := "**" + fmt.Sprintf(format, s.median()) + "**"
	if r := s.spread("%.4g"); r != "" {
		c += " (" + r + ")"
	}
	return fmt.Sprintf("%s, %d", c, len(s))
}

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
	// target is the goal in the same unit, or 0 for none. It is an upper bound, or a lower bound if more is set.
	target float64
	more   bool
	none   bool // the target is 0
	// peer is what Docker Engine (or the program that what names) took for the same work in the same run.
	peer sample
	// ratio is the goal relative to the peer's median, or 0 for none.
	ratio float64
}

// versus returns a figure that compares a pair against a target ratio.
func versus(what string, p pair, ratio float64) figure {
	return figure{what: what, values: p.ours, peer: p.theirs, ratio: ratio}
}

// table is the figures as markdown, each with the load at the time it was taken.
type table struct {
	lines []string
	// alone is the reason why docker was not measured, or "".
	alone string
}

func (t *table) add(f figure) {
	if f.format == "" {
		f.format = "%.0f ms"
	}
	peer, ratio := f.peer.cell(f.format), ""
	if len(f.peer) > 0 && f.peer.median() > 0 {
		ratio = fmt.Sprintf("%.2f", f.values.median()/f.peer.median())
	} else if f.ratio > 0 {
		peer = "not measured"
	}
	t.lines = append(t.lines, fmt.Sprintf("| %s | %s | %s | %s | %s | %s |", f.what, f.values.cell(f.format), peer, ratio, f.verdict(), load()))
}

// verdict formats the targets and whether they were met.
func (f figure) verdict() string {
	var out []string
	say := func(value, target float64, text string) {
		met, sign := value <= target, "≤ "
		if f.more {
			met, sign = value >= target, "≥ "
		}
		out = append(out, sign+text+map[bool]string{true: ": met", false: ": **missed**"}[met])
	}
	if f.target > 0 || f.none {
		say(f.values.median(), f.target, fmt.Sprintf(f.format, f.target))
	}

	if peer := f.peer.median(); f.ratio > 0 && peer > 0 {
		say(f.values.median()/peer, f.ratio, fmt.Sprintf("%.2f of it", f.ratio))
	}
	return strings.Join(out, ", ")
}

// String formats the table.
func (t table) String() string {
	if len(t.lines) == 0 {
		return ""
	}
	head := fmt.Sprintf("| figure | minictl: median (range), n | Docker 20.10 | ratio | target | load on %d CPUs |\n|---|---|---|---|---|---|\n", runtime.NumCPU())
	out := head + strings.Join(t.lines, "\n") + "\n"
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
