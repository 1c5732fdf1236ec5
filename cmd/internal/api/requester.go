package api

import (
	"context"
	"slices"
)

// These headers accompany the requests that change something, on Docker's routes as well as on minictl's.
const (
	// AuthorHeader says who makes a change, escaped as a URL's path. It is the client's own word, and grants nothing.
	AuthorHeader = "Minictl-Author"
	// ConfirmHeader names a stack for which the user has confirmed the change. It may be repeated.
	ConfirmHeader = "Minictl-Confirm"
)

// Requester is the user behind a request.
type Requester struct {
	Author    string
	Confirmed []string // names of stacks
}

type requesterKey struct{}

// WithRequester returns the context for the work that a user has asked for.
func WithRequester(ctx context.Context, requester Requester) context.Context {
	return context.WithValue(ctx, requesterKey{}, requester)
}

// RequesterOf returns the user for whom some work is done. It is zero for the cluster's own work.
func RequesterOf(ctx context.Context) Requester {
	requester, _ := ctx.Value(requesterKey{}).(Requester)
	return requester
}

// HasConfirmed reports whether the user has confirmed the change with a stack's name.
func (r Requester) HasConfirmed(stack string) bool { return slices.Contains(r.Confirmed, stack) }

// Lacking returns those of some stacks for which the user has not confirmed the change.
func (r Requester) Lacking(stacks []string) []string {
	return slices.DeleteFunc(slices.Clone(stacks), r.HasConfirmed)
}
