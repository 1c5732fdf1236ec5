package console

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/cli/cli/command/formatter/tabwriter"
	"github.com/mattn/go-runewidth"
)

// Table prints rows in docker's layout. The first row has the headings. Pipes and files get all of it, and so does a terminal
// with noTrunc. Otherwise states are colored, digests are shortened and the table is narrowed to fit: first IDs and ports are
// shortened, then the optional columns are dropped in order, then the widest cells are truncated.
func (c *Console) Table(rows [][]string, noTrunc bool, optional ...string) error {
	if noTrunc || !c.Out.IsTerminal() {
		w := tabwriter.NewWriter(c.Out, minColumn, 1, gap, ' ', 0)
		for _, row := range rows {
			fmt.Fprintln(w, strings.Join(row, "\t"))
		}
		return w.Flush()
	}

	_, width := c.Out.GetTtySize()
	t := newListing(rows)
	t.shortenImages()
	t.fit(int(cmp.Or(width, usualWidth)), optional) //nolint:gosec // a terminal width

	_, err := io.WriteString(c.Out, t.render(c.Paint))
	return err
}

// usualWidth stands in for the width of a terminal that does not tell it.
const usualWidth = 120

// Docker's table layout: the padding between columns, and the minimum column width.
const (
	gap       = 3
	minColumn = 10
)

// listing is a table as a list of columns. The first cell of each is its heading.
type listing [][]string

func newListing(rows [][]string) listing {
	t := make(listing, len(rows[0]))
	for i := range t {
		t[i] = make([]string, len(rows))
		for j, row := range rows {
			if i < len(row) { // a cell with a line break splits its row
				t[i][j] = row[i]
			}
		}
	}
	return t
}

func (t listing) width() int {
	last := len(t) - 1
	sum := widest(t[last])
	for _, column := range t[:last] {
		sum += max(widest(column)+gap, minColumn)
	}
	return sum
}

func widest(column []string) (n int) {
	for _, cell := range column {
		n = max(n, runewidth.StringWidth(cell))
	}
	return n
}

// The minimum widths of an ID (docker's short form) and of any other cell.
const (
	shortID = 12
	minCell = 8
)

// shortenImages drops the digest behind a tag, and cuts any other as docker does IDs.
func (t listing) shortenImages() {
	for _, column := range t {
		if column[0] != "IMAGE" {
			continue
		}

		for i, cell := range column {
			name, digits, pinned := strings.Cut(cell, "sha256:")
			if pinned && strings.Contains(path.Base(name), ":") {
				column[i] = strings.TrimSuffix(name, "@")
			} else if pinned {
				column[i] = name + digits[:min(len(digits), shortID)]
			}
		}
	}
}

// fit narrows the table to width, as far as possible.
func (t *listing) fit(width int, optional []string) {
	if t.width() <= width {
		return
	}

	for _, column := range *t {
		for i, cell := range column[1:] {
			switch column[0] {
			case "ID":
				if id, mark, _ := strings.Cut(cell, " "); len(id) > shortID {
					column[i+1] = strings.TrimSpace(id[:shortID] + " " + mark)
				}
			case "PORTS":
				column[i+1] = shortPorts(cell)
			}
		}
	}

	for _, name := range optional {
		if t.width() <= width {
			return
		}
		*t = slices.DeleteFunc(*t, func(column []string) bool { return column[0] == name })
	}

	for t.width() > width {
		column := slices.MaxFunc(*t, func(a, b []string) int { return widest(a) - widest(b) })
		n := widest(column)
		if n <= minCell {
			return
		}
		for i, cell := range column {
			column[i] = runewidth.Truncate(cell, max(minCell, n-(t.width()-width), n/2), "…")
		}
	}
}

// shortPorts drops wildcard addresses, and the duplicates that this leaves for IPv4 and IPv6.
func shortPorts(cell string) string {
	var out []string
	for p := range strings.SplitSeq(cell, ", ") {
		p = strings.TrimPrefix(strings.TrimPrefix(p, "0.0.0.0:"), "[::]:")
		if !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	return strings.Join(out, ", ")
}

// stateColors maps states to colors. The first match wins.
var stateColors = []struct {
	state *regexp.Regexp
	color string
}{
	{regexp.MustCompile(`^(Down|down|Dead|Restarting|restarting)\b|unhealthy|^(Exited|exited) \([1-9]`), Red},
	{regexp.MustCompile(`starting|Paused|paused|^(Created|created|Exited|exited)`), Yellow},
	{regexp.MustCompile(`^(Up|Ready|running)\b`), Green},
}

func (t listing) render(paint func(color, text string) string) string {
	var b strings.Builder
	for row := range t[0] {
		var line strings.Builder
		for _, column := range t {
			cell, width := column[row], max(widest(column)+gap, minColumn)
			pad := strings.Repeat(" ", width-runewidth.StringWidth(cell))
			if row > 0 && (column[0] == "STATUS" || column[0] == "STATE") {
				for _, m := range stateColors {
					if m.state.MatchString(cell) {
						cell = paint(m.color, cell)
						break
					}
				}
			}
			line.WriteString(cell + pad)
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	return b.String()
}
