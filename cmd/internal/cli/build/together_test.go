package build

import (
	"fmt"
	"strings"
	"testing"
)

func TestRounds(t *testing.T) {
	// Each word is a job's tag and its base.
	for jobs, want := range map[string]string{
		"a<x b<x c<x":                   "[[a<x b<x c<x]]",
		"a<b b<c c<x d<x":               "[[c<x d<x] [b<c] [a<b]]",
		"a<docker.io/library/b b<x":     "[[b<x] [a<docker.io/library/b]]",
		"a<a b<x":                       "[[a<a b<x]]",
		"a<b b<a":                       "[[a<b] [b<a]]",
		"a<x a:latest<y a:2<x b<a:none": "[[a<x a:2<x b<a:none] [a:latest<y]]",
	} {
		rounds := Rounds(strings.Fields(jobs), func(word string) *Job {
			tag, base, _ := strings.Cut(word, "<")
			job, err := NewJob([]string{"-t", tag, "-f", "-", t.TempDir()}, "FROM "+base)
			if err != nil {
				t.Fatal(err)
			}
			return job
		})
		if got := fmt.Sprint(rounds); got != want {
			t.Errorf("%s: got %s, want %s", jobs, got, want)
		}
	}
}
