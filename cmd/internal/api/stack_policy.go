package api

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
)

// LabelTemporary, with the value true, is on the services of a preview: a stack that expires. Such services have no backups or alerts.
const LabelTemporary = "io.minictl.temporary"

// IsTemporary reports whether a service's labels are those of a preview.
func IsTemporary(labels map[string]string) bool { return labels[LabelTemporary] == "true" }

// StackPolicy says when a stack may be removed, and what it may use. It belongs to the stack's name, and outlasts compose down.
type StackPolicy struct {
	// Protected makes the removal of the stack, or of a part of it or its data, need the ConfirmHeader.
	Protected bool `json:",omitempty"`
	// Lifetime is set for a preview. Each deploy moves Expires that far ahead.
	Lifetime time.Duration `json:",omitempty"`
	Expires  time.Time     `json:",omitzero"`
	Limits   StackLimits   `json:",omitzero"`
}

// StackLimits bound what all containers of a stack use together on each host. Zero means no limit.
type StackLimits struct {
	Memory   int64 `json:",omitempty"` // bytes, including swap
	NanoCPUs int64 `json:",omitempty"`
	Pids     int64 `json:",omitempty"`
}

// IsSet reports whether there is any limit.
func (l StackLimits) IsSet() bool { return l != StackLimits{} }

// String lists the limits, as in "2GiB of memory, 1 CPU, 500 processes".
func (l StackLimits) String() string {
	var parts []string
	if l.Memory > 0 {
		parts = append(parts, units.BytesSize(float64(l.Memory))+" of memory")
	}
	switch {
	case l.NanoCPUs == 1e9:
		parts = append(parts, "1 CPU")
	case l.NanoCPUs > 0:
		parts = append(parts, fmt.Sprintf("%g CPUs", float64(l.NanoCPUs)/1e9))
	}
	if l.Pids > 0 {
		parts = append(parts, fmt.Sprintf("%d processes", l.Pids))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

// Flags returns the options of minictl stack limit that set the limits.
func (l StackLimits) Flags() string {
	var flags []string
	if l.Memory > 0 {
		flags = append(flags, MemoryFlag(l.Memory))
	}
	if l.NanoCPUs > 0 {
		flags = append(flags, fmt.Sprintf("--cpus %g", float64(l.NanoCPUs)/1e9))
	}
	if l.Pids > 0 {
		flags = append(flags, fmt.Sprintf("--pids %d", l.Pids))
	}
	return strings.Join(flags, " ")
}

// MemoryFlag returns the option of minictl stack limit that allows at least so many bytes.
func MemoryFlag(bytes int64) string {
	if bytes%units.GiB == 0 {
		return fmt.Sprintf("--memory %dg", bytes/units.GiB)
	}
	return fmt.Sprintf("--memory %dm", (bytes+units.MiB-1)/units.MiB)
}

// StackLimitsUpdate is the body of POST /cluster/stacks/NAME/limits. A limit that is nil stays as it is, and 0 removes one.
type StackLimitsUpdate struct {
	Memory   *int64 `json:",omitempty"`
	NanoCPUs *int64 `json:",omitempty"`
	Pids     *int64 `json:",omitempty"`
}

// Apply returns the limits after the update.
func (u StackLimitsUpdate) Apply(l StackLimits) StackLimits {
	return StackLimits{Memory: *cmp.Or(u.Memory, &l.Memory), NanoCPUs: *cmp.Or(u.NanoCPUs, &l.NanoCPUs), Pids: *cmp.Or(u.Pids, &l.Pids)}
}

// StackLimitsResult answers a StackLimitsUpdate.
type StackLimitsResult struct {
	Limits StackLimits
	// DownHosts names the hosts with replicas of the stack that get the limits only when they return.
	DownHosts []string `json:",omitempty"`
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
