package image

import (
	"context"
	"time"
)

// Requests says who has asked for the image that a tag names, and when. All stacks share a host's tags, so the image alone does not
// tell a deploy whether its own stack is meant to run it.
type Requests struct {
	// Made is when a user has built, loaded or tagged the image by hand, and Pulled is when a user has pulled it. At most one is set.
	Made   time.Time `json:"made,omitzero"`
	Pulled time.Time `json:"pulled,omitzero"`
	// Stacks has the time of each stack's own request, such as compose pull.
	Stacks map[string]time.Time `json:"stacks,omitempty"`
}

// For returns the time of the latest request that is meant for a stack, or zero. What a user does by hand names no stack, and so is
// meant for all. The exception is a pull for a protected stack: its image is a stranger's, and minictl run pulls too.
func (r Requests) For(stack string, isProtected bool) time.Time {
	byHand := r.Made
	if !isProtected {
		byHand = Later(byHand, r.Pulled)
	}
	return Later(byHand, r.Stacks[stack])
}

// Add merges the requests for another host's image into r.
func (r *Requests) Add(other Requests) {
	r.Made = Later(r.Made, other.Made)
	r.Pulled = Later(r.Pulled, other.Pulled)
	for stack, at := range other.Stacks {
		r.AddStack(stack, at)
	}
}

// AddStack records a stack's request, unless r has a later one.
func (r *Requests) AddStack(stack string, at time.Time) {
	if r.Stacks == nil {
		r.Stacks = map[string]time.Time{}
	}
	r.Stacks[stack] = Later(r.Stacks[stack], at)
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

type requesterKey struct{}

// RequestFor returns a context in which a pull or a tag is recorded as a stack's request.
func RequestFor(ctx context.Context, stack string) context.Context {
	return context.WithValue(ctx, requesterKey{}, stack)
}

// Requester returns the stack of RequestFor, or "".
func Requester(ctx context.Context) string {
	stack, _ := ctx.Value(requesterKey{}).(string)
	return stack
}
