package untrusted

import (
	"regexp"
	"slices"
)

const (
	// MaxLogLines is how many of a program's last lines are quoted: enough for an error's message above its stack trace.
	MaxLogLines = 40
	// MaxLogBytes bounds those lines together.
	MaxLogBytes = 4 << 10
)

// terminalCodes matches a terminal's escape sequences: control sequences such as colors, strings such as titles and links, and short
// ones such as the choice of a character set.
var terminalCodes = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|[\]PX^_][^\a\x1b]*(\a|\x1b\\)|[ -/]*[0-~])`)

// WithoutTerminalCodes removes the escape sequences from a program's output.
func WithoutTerminalCodes(output string) string { return terminalCodes.ReplaceAllString(output, "") }

// Log returns the last lines of a program's output that are not empty, each as a Line. An indented line stays indented.
func Log(output []string) (lines []string) {
	size := 0
	for _, raw := range slices.Backward(output) {
		raw = WithoutTerminalCodes(raw)
		line := Line(raw)
		if line == "" {
			continue
		}
		if raw[0] == ' ' || raw[0] == '\t' {
			line = "    " + line
		}

		size += len(line)
		if size > MaxLogBytes || len(lines) == MaxLogLines {
			break
		}
		lines = append(lines, line)
	}
	slices.Reverse(lines)
	return lines
}
