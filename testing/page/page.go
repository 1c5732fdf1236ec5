// Package page reads the files and commands of a page in docs, for the tests that follow it as it is written.
//
// A file is a fenced block after a line with its name in backticks and a colon. A command is a line of a console block
// that begins with the prompt. The lines below it are some of those that it prints, where "…" stands for any word, or after
// a space at the end for the rest of the line.
package page

import (
	"fmt"
	"regexp"
	"strings"
)

// Script is what a reader saves and types.
type Script struct {
	Files map[string]string // contents by name
	Steps []Step
}

// Step is one command.
type Step struct {
	Section string // the heading above it
	Line    string
	Shown   []string
}

var (
	fileBlock    = regexp.MustCompile("(?s)\n`([^`\n]+)`:\n\n```\\w+\n(.*?)```")
	consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)```")
)

// Parse reads a page whose commands follow prompt, such as "host1# ".
func Parse(text, prompt string) Script {
	script := Script{Files: map[string]string{}}
	for _, m := range fileBlock.FindAllStringSubmatch(text, -1) {
		script.Files[m[1]] = m[2]
	}

	for section := range strings.SplitSeq(text, "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		for _, block := range consoleBlock.FindAllStringSubmatch(section, -1) {
			for _, exchange := range strings.Split("\n"+block[1], "\n"+prompt)[1:] {
				lines := strings.Split(strings.TrimRight(exchange, "\n"), "\n")
				script.Steps = append(script.Steps, Step{Section: title, Line: lines[0], Shown: lines[1:]})
			}
		}
	}
	return script
}

// Check returns an error if the command has not printed each line that the page shows. Columns may have other widths.
func (s Step) Check(printed string) error {
	var missing []string
	for _, line := range s.Shown {
		if line != "" && !pattern(line).MatchString(printed) {
			missing = append(missing, line)
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("%s: the page shows\n%s\nbut it has printed\n%s", s.Line, strings.Join(missing, "\n"), printed)
	}
	return nil
}

// pattern matches what a line of the page stands for.
func pattern(line string) *regexp.Regexp {
	expr := strings.Join(strings.Fields(regexp.QuoteMeta(line)), " +")
	if start, cut := strings.CutSuffix(expr, " +…"); cut {
		expr = start + " .+"
	}
	return regexp.MustCompile(`(?m)^ *` + strings.ReplaceAll(expr, "…", `\S+`) + ` *$`)
}
