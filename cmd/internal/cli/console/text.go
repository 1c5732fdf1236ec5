package console

import (
	"io"
	"regexp"
	"strings"
	"unicode"
)

// Printable returns a text from elsewhere, such as a replica's log, with its lines and tabs, and nothing else that a terminal obeys.
func Printable(text string) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if strings.Contains(text, "\x1b") { // what follows it would be litter
		text = regexp.MustCompile(`\x1b(\[[0-?]*[ -/]*[@-~]|\][^\a\x1b\n]*(\a|\x1b\\))`).ReplaceAllString(text, "")
	}

	return strings.Map(func(r rune) rune {
		switch {
		case r == '\r':
			return '\n'
		case r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control):
			return -1
		}
		return r
	}, strings.ReplaceAll(text, "\r\n", "\n"))
}

// PrintableWriter returns a writer that passes each write on to w as Printable has it. It is for plans and reports, which quote paths,
// labels and other text from users' files.
func PrintableWriter(w io.Writer) io.Writer { return printableWriter{w} }

type printableWriter struct{ w io.Writer }

// Write implements io.Writer.
func (p printableWriter) Write(text []byte) (int, error) {
	if _, err := io.WriteString(p.w, Printable(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}
