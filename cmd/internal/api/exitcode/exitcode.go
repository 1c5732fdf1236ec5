// Package exitcode derives docker's exit codes from the text of an error, as docker's clients do.
package exitcode

import (
	"slices"
	"strings"
)

// Of returns docker's exit code for a failed start: 127 if the command is missing, 126 if it cannot be run, else 128.
func Of(err error) int {
	text := err.Error()
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
	switch {
	case has("executable file not found", "no such file or directory", "system cannot find the file specified"):
		return 127
	case has("permission denied", "is a directory", "not a directory"):
		return 126
	}
	return 128
}

// NotCommand marks an error as unrelated to the container's command. Plugins miss programs and files too, so the phrases that
// [Of] and docker's clients look for are reworded.
func NotCommand(err error) error { return notCommand{err} }

type notCommand struct{ error }

func (e notCommand) Error() string {
	return strings.NewReplacer(
		"executable file not found", "program not found",
		"no such file or directory", "there is no such file",
		"permission denied", "access denied",
		"not a directory", "no folder",
		"is a directory", "is a folder",
	).Replace(e.error.Error())
}

func (e notCommand) Unwrap() error { return e.error }
