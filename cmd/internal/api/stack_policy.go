package api

import (
	"fmt"
	"strings"
	"time"
)

// LabelTemporary, with the value true, is on the services of a preview: a stack that expires. Such services have no backups or alerts.
const LabelTemporary = "io.minictl.temporary"

// IsTemporary reports whether a service's labels are those of a preview.
func IsTemporary(labels map[string]string) bool { return labels[LabelTemporary] == "true" }

// StackPolicy says when a stack may be removed. It belongs to the stack's name, and outlasts compose down.
type StackPolicy struct {
	// Protected makes the stack's removal, and a deploy with StackPlan.Hazards, need the ConfirmHeader.
	Protected bool `json:",omitempty"`
	// Lifetime is set for a preview. Each deploy moves Expires that far ahead.
	Lifetime time.Duration `json:",omitempty"`
	Expires  time.Time     `json:",omitzero"`
}

// IsPreview reports whether the stack expires.
func (p StackPolicy) IsPreview() bool { return p.Lifetime > 0 }

// StackProtection is the body of PUT /cluster/stacks/NAME/protection.
type StackProtection struct{ Protected bool }

// Unconfirmed returns the message for a change that protected stacks have refused. reasons say what the change would do.
// Docker's client prints it too, and lacks the flag.
func Unconfirmed(stacks, reasons []string) string {
	verb := "is"
	if len(stacks) > 1 {
		verb = "are"
	}
	return fmt.Sprintf("%s %s protected, and nothing was changed:\n  %s\nIf that is what you want, repeat the command with minictl's --confirm %s",
		strings.Join(stacks, " and "), verb, strings.Join(reasons, "\n  "), strings.Join(stacks, ","))
}
