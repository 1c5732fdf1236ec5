package deploy

import (
	"hash/crc32"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/minictl/minictl/cmd/internal/api"
)

// selectNotes returns the notes to print below the plan, and has the stack remember them. A note says how the cluster treats a setting
// of the compose files. It is printed once: with the first change to its service after it has come to apply.
func (a *deployAttempt) selectNotes(plan api.StackPlan) (notes []string) {
	var changed []string
	for _, step := range plan.Steps {
		if step.Action != api.ActionKeep && step.Action != api.ActionRestart {
			changed = append(changed, step.Service)
		}
	}

	var shown []uint32
	if a.stack.Current() != nil { // otherwise a note may explain why the first deploy has failed
		shown = slices.Clone(a.stack.ShownNotes)
	}
	for _, note := range a.app.NotesOn(changed) {
		id := crc32.ChecksumIEEE([]byte(note))
		if slices.Contains(shown, id) {
			continue
		}
		notes = append(notes, note)
		if a.app.IsLasting(note) {
			shown = slices.Insert(shown, 0, id)
		}
	}

	a.request.ShownNotes = shown
	return notes
}

// wrapNote breaks a note's first line between words, as a terminal would not. Further lines are commands, which must stay whole.
func wrapNote(note string, width int) string {
	text, commands, hasCommands := strings.Cut(note, "\n")

	var wrapped strings.Builder
	column := 0
	for word := range strings.SplitAfterSeq(text, " ") {
		length := utf8.RuneCountInString(word)
		if width > 0 && column > 0 && column+length > width {
			const indent = "  "
			wrapped.WriteString("\n" + indent)
			column = len(indent)
		}
		wrapped.WriteString(word)
		column += length
	}

	if hasCommands {
		wrapped.WriteString("\n" + commands)
	}
	return wrapped.String()
}
