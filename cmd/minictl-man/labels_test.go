package main

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryLabelIsOnItsPage(t *testing.T) {
	var listed []string
	for _, m := range regexp.MustCompile("`(io\\.minictl\\.[^`]+)`").FindAllStringSubmatch(read(t, "docs/reference/labels.md"), -1) {
		listed = append(listed, m[1])
	}

	label := regexp.MustCompile(`"(io\.minictl\.[\w.-]*\w)"`)
	for name, text := range repository(t) {
		isProduct := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "testing/")
		if knowsRetiredLabels := strings.HasPrefix(name, "cmd/internal/migrate/"); !isProduct || knowsRetiredLabels {
			continue
		}
		for _, m := range label.FindAllStringSubmatch(text, -1) {
			covers := func(pattern string) bool {
				matches, _ := path.Match(pattern, m[1]) // a malformed pattern covers nothing
				return matches
			}
			if !slices.ContainsFunc(listed, covers) {
				t.Errorf("%s: docs/reference/labels.md lacks %s", name, m[1])
			}
		}
	}
}
