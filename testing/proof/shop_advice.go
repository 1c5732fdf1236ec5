package main

import (
	"context"
	"regexp"
	"slices"
	"strings"
)

// printedCommand matches a command in backticks, on a line of its own, or at the end of a line after a colon or a verb.
var printedCommand = regexp.MustCompile("(?m)`(minictl [^`]+)`|(?:^ *|: +|\\b(?:[Ss]ee|[Rr]un|with) )(minictl [^`,;\n]*[^`,;.\n])\\.?$")

// placeholder matches what the user must fill in, such as HOST.
var placeholder = regexp.MustCompile(`\b[A-Z]{2,}\b`)

// printedCommands returns the commands in an output that can be pasted as they are.
func printedCommands(output string) (commands []string) {
	for _, match := range printedCommand.FindAllStringSubmatch(output, -1) {
		if command := match[1] + match[2]; !placeholder.MatchString(command) {
			commands = append(commands, command)
		}
	}
	return commands
}

const globalFlags = `^minictl( --(node|context) \S+)* `

// The operator pastes the commands that only look, and those that tidy up. The others ask for a decision, which is a step's to make.
var (
	lookingCommand = regexp.MustCompile(globalFlags + `((compose( -p \S+)? |service |stack |node )?(ps|logs)|(volume|node|backup|route) ls|` +
		`stack history|service volumes|(cluster|backup) status|volume copies( shop_\w+)?$)( |$)`)
	tidyingCommand  = regexp.MustCompile(globalFlags + `volume (rm|copies rm) `)
	startingCommand = regexp.MustCompile(globalFlags + `(compose( -p \S+)? )?(start|restart) `)
)

// pasteAdvice pastes what this step has printed. Each command must work. It reports whether one of them may have changed something.
func (s *shop) pasteAdvice(ctx context.Context) (changed bool) {
	for _, command := range slices.Compact(slices.Sorted(slices.Values(s.advice))) {
		isTidying := tidyingCommand.MatchString(command)
		if !isTidying && !lookingCommand.MatchString(command) {
			s.logf("  not pasted: %s", command)
			continue
		}
		s.must(s.paste(ctx, command))
		changed = changed || isTidying
	}

	s.oldAdvice = append(s.oldAdvice, s.advice...)
	s.advice = nil
	return changed
}

// paste types a printed command, and agrees if it asks.
func (s *shop) paste(ctx context.Context, command string) error {
	s.laptop.pasted++
	for _, name := range shopVolumes() {
		if tidyingCommand.MatchString(command) && strings.Contains(command, name) {
			delete(s.spares, name)
		}
	}

	_, err := s.shell(ctx, command+" <<<y", 0)
	return err
}

// pasteOldAdvice tidies up long after minictl has said how. The commands may be refused by now, but must not remove what is in service.
func (s *shop) pasteOldAdvice(ctx context.Context) {
	for _, command := range slices.Compact(slices.Sorted(slices.Values(s.oldAdvice))) {
		if tidyingCommand.MatchString(command) {
			_ = s.paste(ctx, command)
		}
	}
	s.oldAdvice = nil
}

func (s *shop) readStatus(ctx context.Context) {
	s.disturbed(ctx, "minictl compose ps")
	s.settle(ctx)
	s.run(ctx, "minictl cluster status")
}
