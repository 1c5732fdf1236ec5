package console

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
)

// Colors of a terminal, as SGR parameters.
const (
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	Dim    = "2"
)

// Colored tells whether somebody looks who sees colors: not at a pipe or a file, not with NO_COLOR (no-color.org), not at a
// terminal that has none.
func (c *Console) Colored() bool {
	return c.Out.IsTerminal() && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// Paint colors a text where somebody sees it.
func (c *Console) Paint(color, text string) string {
	if !c.Colored() || text == "" {
		return text
	}
	return "\x1b[" + color + "m" + text + "\x1b[0m"
}

// Say prints sentences, one a line; on a terminal no line is broken within a word.
func (c *Console) Say(text string) {
	_, width := c.Out.GetTtySize()
	for line := range strings.Lines(strings.TrimRight(text, "\n") + "\n") {
		if width > 0 {
			line = wrap(line, int(width)) //nolint:gosec // some hundred
		}
		fmt.Fprint(c.Out, line)
	}
}

// wrap breaks a line between words.
func wrap(line string, width int) string {
	var b strings.Builder
	at := 0
	for i, word := range strings.Fields(line) {
		n := runewidth.StringWidth(escape.ReplaceAllString(word, ""))
		switch {
		case i == 0:
		case at+1+n > width:
			b.WriteByte('\n')
			at = 0
		default:
			b.WriteByte(' ')
			at++
		}
		b.WriteString(word)
		at += n
	}
	return b.String() + "\n"
}

// escape is what Paint adds.
var escape = regexp.MustCompile("\x1b\\[[0-9]+m")

// Table prints what list writes. Pipes and files get it as it is. On a terminal it is made to fit: IDs and ports are shortened,
// then the columns named in spare left out, from the first on, then the widest cells cut; and states have colors.
func (c *Console) Table(list func(io.Writer) error, spare ...string) error {
	if !c.Out.IsTerminal() {
		return list(c.Out)
	}

	var b bytes.Buffer
	if err := list(&b); err != nil {
		return err
	}

	t, ok := parseTable(b.String())
	if !ok {
		_, err := c.Out.Write(b.Bytes())
		return err
	}

	if _, width := c.Out.GetTtySize(); width > 0 {
		t.fit(int(width), spare) //nolint:gosec // some hundred
	}

	_, err := io.WriteString(c.Out, t.render(c.Paint))
	return err
}

// What docker has between two columns, and the least from the beginning of one to that of the next.
const (
	gap  = 3
	step = 10
)

// listing is a table taken apart: by columns, whose first cells are the headings.
type listing [][]string

var heading = regexp.MustCompile(`\S+( \S+)*`)

// parseTable takes apart what a tabwriter has put together; false: it is no table.
func parseTable(text string) (listing, bool) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	places := heading.FindAllStringIndex(lines[0], -1)
	if len(places) < 2 || strings.ToUpper(lines[0]) != lines[0] {
		return nil, false
	}

	t := make(listing, len(places))
	for _, line := range lines {
		at := 0 // columns of the terminal before line
		for i := range places {
			end := len(lines[0]) + len(line) // the last column is as wide as it is
			if i+1 < len(places) {
				end = places[i+1][0]
			}
			cell := runewidth.Truncate(line, end-at, "")
			line = line[len(cell):]
			at += runewidth.StringWidth(cell)
			t[i] = append(t[i], strings.TrimSpace(cell))
		}
	}
	return t, true
}

func (t listing) width() int {
	last := len(t) - 1
	sum := widest(t[last])
	for _, column := range t[:last] {
		sum += max(widest(column)+gap, step)
	}
	return sum
}

func widest(column []string) (n int) {
	for _, cell := range column {
		n = max(n, runewidth.StringWidth(cell))
	}
	return n
}

// The least that is left of an ID, which is docker's short form, and of any other cell.
const (
	shortID  = 12
	leastLen = 8
)

// fit makes a table as wide as that, or as narrow as it gets.
func (t *listing) fit(width int, spare []string) {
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

	for _, name := range spare {
		if t.width() <= width {
			return
		}
		*t = slices.DeleteFunc(*t, func(column []string) bool { return column[0] == name })
	}

	for t.width() > width {
		column := slices.MaxFunc(*t, func(a, b []string) int { return widest(a) - widest(b) })
		n := widest(column)
		if n <= leastLen {
			return
		}
		for i, cell := range column {
			column[i] = runewidth.Truncate(cell, max(leastLen, n-(t.width()-width), n/2), "…")
		}
	}
}

// shortPorts leaves out what is usual: that a port is published on every address, once for IPv4 and once for IPv6.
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

// moods are how states look to who reads them. The first that matches counts.
var moods = []struct {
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
			cell, width := column[row], max(widest(column)+gap, step)
			pad := strings.Repeat(" ", width-runewidth.StringWidth(cell))
			if row > 0 && (column[0] == "STATUS" || column[0] == "STATE") {
				for _, m := range moods {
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
