package console

import (
	"os"
	"regexp"
)

// Colors of a terminal, as SGR parameters.
const (
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	Dim    = "2"
)

// colored reports whether to use color: only on a terminal that supports it, and not with NO_COLOR (no-color.org).
func (c *Console) colored() bool {
	return c.Out.IsTerminal() && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// Paint colors text if color is enabled.
func (c *Console) Paint(color, text string) string {
	if !c.colored() || text == "" {
		return text
	}
	return "\x1b[" + color + "m" + text + "\x1b[0m"
}

// escape matches the sequences that Paint adds.
var escape = regexp.MustCompile("\x1b\\[[0-9]+m")
