package writers

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const (
	// MaxScript is how many bytes of a script are read.
	MaxScript = 64 << 10
	// These bound what a script's variables and arguments can grow to.
	maxWord      = 4096
	maxArgs      = 256
	maxVariables = 512

	// unknownText stands in a word for what only running the script would tell.
	unknownText = "\x00"
)

// script is a shell script, reduced to its assignments and simple commands. Conditions are not evaluated, so it has the commands of
// all branches and functions. A nil script is empty.
type script struct {
	calls []*syntax.CallExpr
	// hasSubcommands is set if the script reads its first argument, and so may do different things.
	hasSubcommands bool
}

// parseScript reads a script up to its first syntax error, which is also as far as a shell would get.
func parseScript(text string) *script {
	s := &script{}
	for statement, err := range syntax.NewParser().StmtsSeq(strings.NewReader(text[:min(len(text), MaxScript)])) {
		if err != nil {
			continue // it is the last
		}
		syntax.Walk(statement, func(node syntax.Node) bool {
			switch node := node.(type) {
			case *syntax.CallExpr:
				s.calls = append(s.calls, node)
			case *syntax.DeclClause: // such as export
				s.calls = append(s.calls, &syntax.CallExpr{Assigns: node.Args})
			case *syntax.ParamExp:
				s.hasSubcommands = s.hasSubcommands || parameterName(node) == "1"
			}
			return len(s.calls) < maxCommands
		})
	}
	return s
}

// commands returns what the script may run when it is called with args.
func (s *script) commands(args []string, env map[string]string) (found []Command) {
	if s == nil {
		return nil
	}

	for _, call := range s.calls {
		c := Command{Env: assign(env, call.Assigns)}
		if len(call.Args) == 0 {
			env = c.Env
			continue
		}

		mayBeOtherSubcommand := s.hasSubcommands && beginsWithOperand(args) && !slices.ContainsFunc(call.Args, isAllArguments)
		if mayBeOtherSubcommand {
			continue
		}

		c.Args = expandWords(call.Args, args, env)
		if len(c.Args) > 2 && c.Args[0] == "set" && c.Args[1] == "--" { // an entrypoint puts its server before the user's options
			c.Args = c.Args[2:]
			if c.isDatabase() {
				return []Command{c} // any other start in the script is of a temporary server with the same options
			}
		}
		found = append(found, c)
	}
	return found
}

// variables returns env after the script's assignments.
func (s *script) variables(env map[string]string) map[string]string {
	if s == nil {
		return env
	}
	for _, call := range s.calls {
		if len(call.Args) == 0 {
			env = assign(env, call.Assigns)
		}
	}
	return env
}

// runsItsArguments reports whether the script has a command such as exec "$@".
func (s *script) runsItsArguments() bool {
	const marker = "\x01"
	return s != nil && slices.ContainsFunc(s.calls, func(call *syntax.CallExpr) bool {
		return Command{Args: expandWords(call.Args, []string{marker}, nil)}.unwrap().program() == marker
	})
}

func assign(env map[string]string, assignments []*syntax.Assign) map[string]string {
	for _, a := range assignments {
		if a.Name != nil && a.Value != nil && len(env) < maxVariables {
			env = withVariable(env, a.Name.Value, expand(a.Value.Parts, env))
		}
	}
	return env
}

func expandWords(words []*syntax.Word, args []string, env map[string]string) (expanded []string) {
	for _, word := range words {
		_, isUnquotedVariable := word.Parts[0].(*syntax.ParamExp)
		switch {
		case len(expanded) > maxArgs:
			return expanded
		case isAllArguments(word):
			expanded = append(expanded, args...)
		case isUnquotedVariable:
			expanded = append(expanded, strings.Fields(expand(word.Parts, env))...)
		default:
			expanded = append(expanded, expand(word.Parts, env))
		}
	}
	return expanded
}

func expand(parts []syntax.WordPart, env map[string]string) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(part.Value)
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(expand(part.Parts, env))
		case *syntax.ParamExp:
			text.WriteString(expandParameter(part, env))
		default:
			text.WriteString(unknownText)
		}
		if text.Len() > maxWord {
			return unknownText
		}
	}
	return text.String()
}

// expandParameter knows $NAME and ${NAME:-default}.
func expandParameter(p *syntax.ParamExp, env map[string]string) string {
	defaults := []syntax.ParExpOperator{syntax.DefaultUnset, syntax.DefaultUnsetOrNull, syntax.AssignUnset, syntax.AssignUnsetOrNull}
	hasDefault := p.Exp != nil && slices.Contains(defaults, p.Exp.Op)
	isPlain := p.Exp == nil && p.Slice == nil && p.Repl == nil && !p.Length && !p.Excl

	switch value := env[parameterName(p)]; {
	case value != "" && (isPlain || hasDefault):
		return value
	case hasDefault && p.Exp.Word != nil:
		return expand(p.Exp.Word.Parts, env)
	}
	return unknownText
}

// isAllArguments reports whether a word is $@ or $*, with or without quotes.
func isAllArguments(word *syntax.Word) bool {
	part := word.Parts[0]
	if quoted, isQuoted := part.(*syntax.DblQuoted); isQuoted && len(quoted.Parts) == 1 {
		part = quoted.Parts[0]
	}
	p, isParameter := part.(*syntax.ParamExp)
	return isParameter && (parameterName(p) == "@" || parameterName(p) == "*")
}

func parameterName(p *syntax.ParamExp) string {
	if p.Param == nil {
		return ""
	}
	return p.Param.Value
}
