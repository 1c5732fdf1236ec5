// Package untrusted makes what a worker or a container says fit to be shown on another host. The results are short, stay on one
// line, and hold nothing that a terminal or a shell would obey.
package untrusted

import (
	"strings"
	"time"
	"unicode"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Limits in characters.
const (
	maxLine = 200
	maxWord = 128
)

// Flat reduces s to one line of printable characters.
func Flat(s string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(s, "?"), func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) })
	return strings.Join(words, " ")
}

// Clip is like Flat, and keeps at most n characters.
func Clip(s string, n int) string {
	s = Flat(s)
	if r := []rune(s); len(r) > n {
		return string(r[:n]) + "…"
	}
	return s
}

// Line reduces s to one short line.
func Line(s string) string { return Clip(s, maxLine) }

// Quote returns a Line in quotation marks that it cannot close, so that it does not pass for minictl's words. "" stays empty.
func Quote(s string) string {
	s = Line(s)
	if s == "" {
		return ""
	}
	return `"` + strings.ReplaceAll(s, `"`, "'") + `"`
}

// Word returns a name that can stand in a command as one argument, which is no option. Other characters become underscores.
func Word(s string) string {
	word := []byte(s[:min(len(s), maxWord)])
	for i, c := range word {
		isAlphanumeric := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
		isInnerPunctuation := i > 0 && (c == '.' || c == '-')
		if !isAlphanumeric && !isInnerPunctuation {
			word[i] = '_'
		}
	}
	return string(word)
}

// Path returns a path between hosts whose measurements are clamped to possible values, and whose relay is a Word.
func Path(p api.Path) api.Path {
	p.Relay = Word(p.Relay)
	p.RoundTrip = min(max(p.RoundTrip, 0), time.Minute)
	p.Loss = min(max(p.Loss, 0), 1)

	return p
}

// First returns at most n elements of a list.
func First[T any](list []T, n int) []T { return list[:min(len(list), n)] }

// Error returns err with its text quoted. It keeps its class.
func Error(err error) error {
	if err == nil {
		return nil
	}
	return quoted{err}
}

type quoted struct{ error }

func (q quoted) Error() string { return Quote(q.error.Error()) }
func (q quoted) Unwrap() error { return q.error }
