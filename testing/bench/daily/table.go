package daily

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/testing/bench/report"
)

// maxGrowth is how many times as long a row may take at the tenfold size.
const maxGrowth = 12

// Table has the results of parts.
type Table struct{ parts []*partResults }

// partResults is all that the sessions of a part have recorded.
type partResults struct {
	part    Part
	rows    []Row // in the order of their first cost
	samples map[sampleKey]*samples
}

type sampleKey struct {
	title string
	side  side
	size  int
}

// samples are in seconds.
type samples struct{ wall, cpu report.Sample }

func (r *partResults) add(row Row, sd side, size int, cost Cost) {
	if sd.engine == Minictl && !slices.Contains(r.rows, row) {
		r.rows = append(r.rows, row)
	}

	key := sampleKey{title: row.Title, side: sd, size: size}
	if r.samples[key] == nil {
		r.samples[key] = &samples{}
	}
	s := r.samples[key]
	s.wall = append(s.wall, cost.Wall.Seconds())
	s.cpu = append(s.cpu, cost.CPU.Seconds())
}

// String formats the table as Markdown. A cell has the usual size's figure, and then the tenfold one's.
func (t Table) String() string {
	var lines []string
	for _, r := range t.parts {
		for _, row := range r.rows {
			for _, via := range r.part.Interfaces {
				if line := r.line(row, via); line != "" {
					lines = append(lines, line)
				}
			}
		}
	}
	if len(lines) == 0 {
		return ""
	}

	const header = "| command | through | sizes | minictl, s | peer | peer, s | ratio | ratio of CPU | growth | target |\n" +
		"|---|---|---|---|---|---|---|---|---|---|\n"
	return header + strings.Join(lines, "\n") + "\n"
}

// line formats a row, or returns "" if it was not timed through that interface.
func (r *partResults) line(row Row, via Interface) string {
	var sizes, ourCells, peerCells, ratios, cpuRatios []string
	var medians []float64
	isMet := true

	for _, size := range r.part.sizes(Options{Usual: true, Tenfold: true}) {
		ours := r.samples[sampleKey{title: row.Title, side: side{engine: Minictl, via: via}, size: size}]
		if ours == nil {
			continue
		}
		if size > 0 {
			sizes = append(sizes, fmt.Sprint(size))
		}
		medians = append(medians, ours.wall.Median())
		ourCells = append(ourCells, fmt.Sprintf("%.3f", ours.wall.Median()))

		peer := r.samples[sampleKey{title: row.Title, side: r.part.peerOf(via), size: size}]
		if peer == nil {
			continue
		}
		ratio := ours.wall.Over(peer.wall).Median()
		isMet = isMet && ratio <= row.Target
		peerCells = append(peerCells, fmt.Sprintf("%.3f", peer.wall.Median()))
		ratios = append(ratios, fmt.Sprintf("%.2f", ratio))
		cpuRatios = append(cpuRatios, fmt.Sprintf("%.2f", ours.cpu.Over(peer.cpu).Median()))
	}
	if len(medians) == 0 {
		return ""
	}

	var growth, target string
	if len(medians) == 2 {
		factor := medians[1] / medians[0]
		growth = fmt.Sprintf("%.1f", factor)
		if factor > maxGrowth {
			growth += ": **missed**"
		}
	}
	if row.Target > 0 && len(ratios) > 0 {
		target = fmt.Sprintf("≤ %g: met", row.Target)
		if !isMet {
			target = fmt.Sprintf("≤ %g: **missed**", row.Target)
		}
	}

	both := func(cells []string) string { return strings.Join(cells, " / ") }
	cells := []string{
		row.Title, string(via), strings.TrimSpace(both(sizes) + " " + r.part.Unit), both(ourCells),
		r.part.peerName(), both(peerCells), both(ratios), both(cpuRatios), growth, target,
	}
	return "| " + strings.Join(cells, " | ") + " |"
}
