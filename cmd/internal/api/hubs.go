package api

import "slices"

// Hubs lists the stacks that are a network's hubs, in alphabetical order. If there are any, the other stacks on that network exchange
// traffic and names only with them.
type Hubs []string

// Allow reports whether two stacks may exchange traffic and names on the network. The empty name stands for whatever is outside of any
// stack, or of one that is not known. That reaches only the hubs.
func (h Hubs) Allow(a, b string) bool {
	isSameStack := a == b && a != ""
	return isSameStack || h.IsOpenToAll(a) || h.IsOpenToAll(b)
}

// IsOpenToAll reports whether everything on the network may reach a stack.
func (h Hubs) IsOpenToAll(stack string) bool { return len(h) == 0 || slices.Contains(h, stack) }
