package image

import (
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
)

// environment holds the NAME=VALUE pairs that earlier Dockerfile instructions set, for variable expansion.
type environment []string

func (env environment) value(name string) (string, bool) {
	for _, kv := range env {
		if k, v, _ := strings.Cut(kv, "="); k == name {
			return v, true
		}
	}
	if name == "PATH" { // every container has one
		return defaultPath, true
	}
	return "", false
}

// defaultPath is the PATH of a container whose image sets none.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// eachPair reads k=v pairs, where quotes and backslashes keep blanks together, or the older form "k rest of the line".
func (env environment) eachPair(text string, set func(k, v string)) error {
	words, err := env.words(text)
	if err != nil {
		return err
	}

	if first, _, _ := strings.Cut(text, " "); !strings.Contains(first, "=") {
		k, v, _ := strings.Cut(text, " ")
		if v = strings.TrimSpace(v); v == "" {
			return fmt.Errorf("%s must have two arguments: %w", k, errdefs.ErrInvalidArgument)
		}
		if v, err = env.expand(v); err != nil {
			return err
		}
		set(k, v)
		return nil
	}

	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		if !ok || k == "" {
			return fmt.Errorf("syntax error - can't find = in %q: %w", w, errdefs.ErrInvalidArgument)
		}
		set(k, v)
	}
	return nil
}

// words splits text at unquoted blanks and expands each word.
func (env environment) words(text string) ([]string, error) {
	var out []string
	l := lexer{env: env, rest: text}
	for {
		l.rest = strings.TrimLeft(l.rest, " \t")
		if l.rest == "" {
			return out, nil
		}
		w, err := l.until(" \t")
		if err != nil {
			return nil, err
		}
		out = append(out, w)
	}
}

// expand removes quoting and substitutes variables.
func (env environment) expand(text string) (string, error) {
	l := lexer{env: env, rest: text}
	return l.until("")
}

// lexer implements Dockerfile quoting and substitution, a subset of the shell's.
type lexer struct {
	env  environment
	rest string
}

// until reads up to, but not including, the first unquoted byte of ends.
func (l *lexer) until(ends string) (string, error) {
	var out strings.Builder
	for l.rest != "" && !strings.ContainsRune(ends, rune(l.rest[0])) {
		var piece string
		var err error
		switch l.rest[0] {
		case '\'':
			piece, err = l.single()
		case '"':
			piece, err = l.double()
		case '$':
			piece, err = l.variable()
		case '\\':
			l.rest = l.rest[1:]
			piece = l.next()
		default:
			piece = l.next()
		}
		if err != nil {
			return "", err
		}
		out.WriteString(piece)
	}
	return out.String(), nil
}

// next consumes one byte. It returns "" at the end.
func (l *lexer) next() string {
	if l.rest == "" {
		return ""
	}
	c := l.rest[:1]
	l.rest = l.rest[1:]
	return c
}

var errQuote = fmt.Errorf("unexpected end of statement while looking for matching quote: %w", errdefs.ErrInvalidArgument)

// single reads a single-quoted string, which has no escapes.
func (l *lexer) single() (string, error) {
	text, rest, ok := strings.Cut(l.rest[1:], "'")
	if !ok {
		return "", errQuote
	}
	l.rest = rest
	return text, nil
}

// double reads a double-quoted string. A backslash escapes only a quote, a dollar sign or a backslash.
func (l *lexer) double() (string, error) {
	var out strings.Builder
	l.rest = l.rest[1:]
	for l.rest != "" {
		switch c := l.rest[0]; {
		case c == '"':
			l.rest = l.rest[1:]
			return out.String(), nil
		case c == '$':
			v, err := l.variable()
			if err != nil {
				return "", err
			}
			out.WriteString(v)
			continue
		case c == '\\' && len(l.rest) > 1 && strings.ContainsRune(`"$\`, rune(l.rest[1])):
			l.rest = l.rest[1:]
		}
		out.WriteString(l.next())
	}
	return "", errQuote
}

// variable reads $NAME, ${NAME} and ${NAME:-word} with the modifiers -, + and ?. As in the shell, - gives word if the
// variable is unset, + gives word if it is set, and ? fails with word as the message if it is unset.
func (l *lexer) variable() (string, error) {
	l.rest = l.rest[1:]
	braces := strings.HasPrefix(l.rest, "{")
	if braces {
		l.rest = l.rest[1:]
	}

	name := l.name()
	value, set := l.env.value(name)
	switch {
	case !braces && name == "":
		return "$", nil
	case !braces:
		return value, nil
	case name == "":
		return "", fmt.Errorf("syntax error: bad substitution: %w", errdefs.ErrInvalidArgument)
	case strings.HasPrefix(l.rest, "}"):
		l.rest = l.rest[1:]
		return value, nil
	}

	if strings.HasPrefix(l.rest, ":") { // an empty value counts as unset
		l.rest = l.rest[1:]
		set = value != ""
	}

	how := l.next()
	word, err := l.until("}")
	if err != nil {
		return "", err
	}

	if l.next() != "}" {
		return "", fmt.Errorf("syntax error: missing '}': %w", errdefs.ErrInvalidArgument)
	}

	switch {
	case how == "-" && set, how == "?" && set:
		return value, nil
	case how == "-", how == "+" && set:
		return word, nil
	case how == "+":
		return "", nil
	case how == "?":
		return "", fmt.Errorf("%s: %s: %w", name, word, errdefs.ErrInvalidArgument)
	}
	return "", fmt.Errorf("unsupported modifier (%s) in substitution: %w", how, errdefs.ErrInvalidArgument)
}

func (l *lexer) name() string {
	n := 0
	for n < len(l.rest) {
		c := l.rest[n]
		letter := c == '_' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !letter && (n == 0 || c < '0' || c > '9') {
			break
		}
		n++
	}
	name := l.rest[:n]
	l.rest = l.rest[n:]
	return name
}
