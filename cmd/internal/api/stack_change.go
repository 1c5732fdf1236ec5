package api

import (
	"context"
	"time"
)

// ChangesKept is how many entries a stack's journal has at most.
const ChangesKept = 500

// StackChange is an entry of a stack's journal, which GET /cluster/stacks/NAME/changes returns.
type StackChange struct {
	Time   time.Time
	Author string `json:",omitempty"`
	// Summary says what has changed outside a release, as in "update shop_web: ~ replicas: 1 → 3". It holds no variable's value.
	Summary string `json:",omitempty"`
	// Release is set instead of Summary for a release that has ended. It stays after the stack has dropped that release.
	Release *Release `json:",omitempty"`
}

// NewStackChange returns the entry for what the user of ctx does now.
func NewStackChange(ctx context.Context, summary string) StackChange {
	return StackChange{Time: time.Now().UTC(), Author: RequesterOf(ctx).Author, Summary: summary}
}
