package main

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

var update = flag.Bool("update", false, "write docs/commands.md anew")

// manual are the pages that users read.
func manual(t *testing.T) map[string]string {
	t.Helper()
	paths := []string{"../../README.md", "../../ARCHITECTURE.md"}
	for _, pattern := range []string{"../../docs/*.md", "../../docs/design/*.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, found...)
	}

	pages := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		pages[path] = string(text)
	}
	return pages
}

// TestCommandsPage holds the page of all commands to the command tree.
func TestCommandsPage(t *testing.T) {
	const path = "../../docs/commands.md"
	want := commandsPage(tree())
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil || string(got) != want {
		t.Errorf("%s is not of today (%v): go test ./cmd/minictl-man -update", path, err)
	}
}

// commandsPage lists what each command is for, those of a noun together.
func commandsPage(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("# Commands\n\n`minictl COMMAND --help`, and `man minictl-COMMAND`, have flags and examples. This page is made of the command tree.\n")
	var list func(cmd *cobra.Command)
	list = func(cmd *cobra.Command) {
		fmt.Fprintf(&b, "\n## %s\n\n| command | what it does |\n|---|---|\n", cmd.CommandPath())
		var groups []*cobra.Command
		for _, sub := range cmd.Commands() {
			switch {
			case !sub.IsAvailableCommand():
			case sub.HasAvailableSubCommands():
				groups = append(groups, sub)
			default:
				fmt.Fprintf(&b, "| `%s` | %s |\n", strings.NewReplacer("|", "\\|", "\n  ", "`<br>`").Replace(sub.UseLine()), sub.Short)
			}
		}
		for _, group := range groups {
			list(group)
		}
	}

	list(root)
	return b.String()
}

// TestCommandsInTheManual: what the pages say to type exists, flags included.
func TestCommandsInTheManual(t *testing.T) {
	root := tree()
	command := regexp.MustCompile("(?m)^    (?:host\\d# )?minictl ([^#|\n]*)|`minictl ([^`]*)`")
	found := 0
	for path, text := range manual(t) {
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			line := m[1] + m[2]
			words := strings.Fields(line)
			if len(words) == 0 || strings.ToUpper(words[0]) == words[0] {
				continue // the program itself, or a placeholder
			}

			found++
			cmd, rest, err := root.Find(words)
			if err != nil || cmd == root {
				t.Errorf("%s: minictl %s: %v", path, line, err)
				continue
			}

			for _, word := range rest {
				name, long := strings.CutPrefix(word, "--")
				name, _, _ = strings.Cut(name, "=")
				if long && name != "" && cmd.Flag(name) == nil {
					t.Errorf("%s: minictl %s: no --%s", path, line, name)
				}
			}
		}
	}

	if found < 30 {
		t.Errorf("only %d commands found", found)
	}
}

// TestLinksInTheManual: they lead to files that are there.
func TestLinksInTheManual(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)#:]+)(?:#[^)]*)?\)`)
	for path, text := range manual(t) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(filepath.Dir(path), m[1])); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
}

// TestPagesAreListed: the README's table leads to every page, ARCHITECTURE.md's to those of the design.
func TestPagesAreListed(t *testing.T) {
	pages := manual(t)
	for path := range pages {
		if page, ok := strings.CutPrefix(path, "../../"); ok && page != "README.md" && !strings.Contains(pages["../../README.md"]+pages["../../ARCHITECTURE.md"], "]("+page+")") {
			t.Errorf("%s is in no table of pages", page)
		}
	}
}
