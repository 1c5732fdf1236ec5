package console

import (
	"fmt"
	"strings"
)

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
