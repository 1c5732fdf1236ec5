package webui

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// maxPairs is how many pairs are listed: all of six hosts. The others are summed up.
const maxPairs = 15

// paths is the page's section on the pairs of hosts.
type paths struct {
	Listed []overview.Pair // the worst first
	Total  int
	Rest   string // what the pairs that are not listed are like
}

func showPaths(v overview.View) paths {
	pairs := v.Pairs()
	slices.SortStableFunc(pairs, func(a, b overview.Pair) int { return cmp.Compare(trouble(b), trouble(a)) })
	if len(pairs) <= maxPairs {
		return paths{Listed: pairs, Total: len(pairs)}
	}

	// Only now by distance, so that the rows of a small cluster stay where they are.
	slices.SortStableFunc(pairs, func(a, b overview.Pair) int {
		return cmp.Or(cmp.Compare(trouble(b), trouble(a)), cmp.Compare(b.RoundTrip.Milliseconds(), a.RoundTrip.Milliseconds()))
	})
	return paths{Listed: pairs[:maxPairs], Total: len(pairs), Rest: sumUp(pairs[maxPairs:])}
}

// trouble ranks a pair: one that is down comes first, then those that lose packets, then those that are relayed.
func trouble(p overview.Pair) int {
	switch {
	case p.Down:
		return 1000
	case p.Percent() > 0:
		return 1 + p.Percent()
	case p.Relay != "":
		return 1
	}
	return 0
}

func sumUp(pairs []overview.Pair) string {
	var encrypted, relayed, down int
	var worst overview.Pair
	for _, p := range pairs {
		if p.Encrypted {
			encrypted++
		}

		if p.Down {
			down++
			continue
		}

		if p.Relay != "" {
			relayed++
		}
		worst.RoundTrip, worst.Loss = max(worst.RoundTrip, p.RoundTrip), max(worst.Loss, p.Loss)
	}

	return fmt.Sprintf("%d more pairs: %d encrypted, %d relayed, %d down; at most %s and %d %% loss.",
		len(pairs), encrypted, relayed, down, cmp.Or(worst.Delay(), "an unknown round trip"), worst.Percent())
}
