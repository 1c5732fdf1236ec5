package console

import (
	"fmt"
	"strings"

	"github.com/mattn/go-runewidth"
)

// Say prints text, wrapping it between words on a terminal.
func (c *Console) Say(text string) {
	_, width := c.Out.GetTtySize()
	for line := range strings.Lines(strings.TrimRight(text, "\n") + "\n") {
		if width > 0 {
			line = wrap(line, int(width)) //nolint:gosec // a terminal width
		}
		fmt.Fprint(c.Out, line)
	}
}

// SayIndented is like Say for one paragraph, and starts each of its lines with indent. It prints nothing for an empty text.
func (c *Console) SayIndented(indent, text string) {
	if text == "" {
		return
	}
	if _, width := c.Out.GetTtySize(); width > 0 {
		text = wrap(text, int(width)-len(indent))
	}
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		fmt.Fprintln(c.Out, indent+line)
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
