package stackfile

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/cli/blankvar"
	"github.com/minictl/minictl/runtime/textfile"
)

var (
	// variable matches $$, $NAME and ${NAME}. Its groups are the name, and a default or error text with its operator.
	variable = regexp.MustCompile(`\$(?:\$|\{?([_a-zA-Z]\w*)(:?[-?][^}]*)?)`)
	// assignment matches a line of .env that sets a variable, as compose reads it.
	assignment = regexp.MustCompile(`(?:^|[\r\n])[ \t]*(?:export[ \t]+)?(\w+)[ \t]*[=:]`)
)

// unsetVariables warns of variables that become empty, and of those that compose would take from .env.
func (s *Stack) unsetVariables() (out []string) {
	dotEnv := filepath.Join(s.Dir, ".env")
	defined := namesIn(dotEnv)

	var unread, empty []string
	for _, u := range s.uses() {
		if strings.Contains(u.fallback, "${") || strings.Contains(u.fallback, "$$") {
			out = append(out, fmt.Sprintf("%s: the default of %s is taken literally: stacks expand neither variables nor $$ there", u.at.path, u.name))
		}

		switch _, set := s.LookupEnv(u.name); {
		case set:
		case defined[u.name]:
			unread = append(unread, u.name)
		case !u.optional:
			empty = append(empty, u.name)
		}
	}

	if len(unread) > 0 {
		out = append(out, fmt.Sprintf("stacks do not read .env, so these variables are empty or have their defaults: %s. "+
			"Export them first: set -a; . %q; set +a", list(unread), dotEnv))
	}
	if len(empty) > 0 {
		out = append(out, fmt.Sprintf("these variables are not set, and become empty: %s. Export them, or write $$ for a dollar sign",
			list(empty)))
	}
	return out
}

// harmfulBlanks names the unset variables that a deploy must not take for empty, and the secrets that it would miss in .env.
func (s *Stack) harmfulBlanks() (out []string) {
	dotEnv := filepath.Join(s.Dir, ".env")
	defined := namesIn(dotEnv)

	for _, u := range s.uses() {
		key := u.at.keys()
		if _, isSet := s.LookupEnv(u.name); isSet || slices.Contains(key, "healthcheck") {
			continue
		}

		text := u.at.text()
		if u.at.listed() && blankvar.IsCommand(key) {
			words, _ := u.at.parent.value.([]any)
			text = fmt.Sprintln(words...)
		}
		harm := blankvar.Harm(key, text, u.name, u.written)
		switch {
		case defined[u.name] && harm != "" && (!u.optional || blankvar.IsSecret(key, text, u.name, u.written)):
			out = append(out, fmt.Sprintf("%s: %s is only in .env, which stacks do not read. Export it first: set -a; . %q; set +a",
				u.at.path, u.name, dotEnv))
		case harm != "" && !u.optional:
			out = append(out, fmt.Sprintf("%s: %s is not set, so %s: export it, even if only as %[2]s=, or write $$ for a dollar sign",
				u.at.path, u.name, harm))
		}
	}
	return out
}

// use is a place that takes a value from the client's environment.
type use struct {
	at       node
	name     string
	written  string // such as ${PORT:-8080, without the closing brace
	fallback string // such as :-8080
	optional bool   // the file says what happens if it is not set
}

func (s *Stack) uses() (out []use) {
	for _, f := range s.files {
		for _, section := range f.written.find("services|networks|volumes|secrets|configs") {
			for _, n := range section.texts() {
				out = append(out, usesIn(n)...)
			}
		}
	}

	for _, n := range s.find("services.*.environment.*") { // a name without a value is passed through
		if n.value == nil {
			out = append(out, use{at: n, name: n.key, optional: true})
		} else if n.listed() && !strings.Contains(n.text(), "=") {
			out = append(out, use{at: n, name: n.text(), optional: true})
		}
	}
	return out
}

func usesIn(n node) (out []use) {
	for _, m := range variable.FindAllStringSubmatch(n.text(), -1) {
		if m[1] != "" {
			out = append(out, use{at: n, name: m[1], written: m[0], fallback: m[2], optional: m[2] != ""})
		}
	}
	return out
}

// namesIn returns the variables that a .env file sets.
func namesIn(path string) map[string]bool {
	text := readAgain(path)
	if decoded, err := textfile.Decode(text); err == nil {
		text = decoded
	}

	names := map[string]bool{}
	for _, m := range assignment.FindAllSubmatch(text, -1) {
		names[string(m[1])] = true
	}
	return names
}

func list(names []string) string {
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}
