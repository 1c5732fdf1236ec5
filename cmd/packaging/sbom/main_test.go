package main

import (
	"runtime/debug"
	"slices"
	"testing"
)

func TestLibraries(t *testing.T) {
	shared := &debug.Module{Path: "x.org/cli", Version: "v29.0.0+incompatible"}
	replaced := &debug.Module{Path: "x.org/raft", Version: "v1.0.0", Replace: &debug.Module{Path: "y.org/raft", Version: "v1.0.1"}}

	var got []string
	for _, c := range libraries([]*debug.BuildInfo{
		{GoVersion: "go1.26.8", Deps: []*debug.Module{shared}},
		{GoVersion: "go1.26.8", Deps: []*debug.Module{replaced, shared}},
	}) {
		got = append(got, c.URL)
	}

	want := []string{"pkg:golang/stdlib@1.26.8", "pkg:golang/x.org/cli@v29.0.0%2Bincompatible", "pkg:golang/y.org/raft@v1.0.1"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
