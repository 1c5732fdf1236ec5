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
	// Protected makes the removal of the stack, or of a part of it or its data, need the ConfirmHeader.
	Protected bool `json:",omitempty"`
	// Lifetime is set for a preview. Each deploy moves Expires that far ahead.
	Lifetime time.Duration `json:",omitempty"`
	Expires  time.Time     `json:",omitzero"`
}

// IsPreview reports whether the stack expires.
func (p StackPolicy) IsPreview() bool { return p.Lifetime > 0 }

// StackProtection is the body of PUT /cluster/stacks/NAME/protection.
type StackProtection struct{ Protected bool }

// Unconfirmed returns the message for a change that is refused until the user gives the names of some stacks. reasons say what the
// change would do. Docker's client prints it too, and lacks the flag.
func Unconfirmed(stacks, reasons []string) string {
	return fmt.Sprintf("this may be an accident, so nothing was changed:\n  %s\nIf that is what you want, repeat the command with minictl's --confirm %s",
		strings.Join(reasons, "\n  "), strings.Join(stacks, ","))
}

// Protected returns the reason why a removal from a protected stack needs the stack's name.
func Protected(stack, removal string) string { return stack + " is protected, and " + removal }
