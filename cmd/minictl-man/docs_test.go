package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

const repositoryRoot = "../.."

// read returns the text of a file, given its path from the repository's root.
func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repositoryRoot, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// repository returns the text of the files that can mention the manual, by their paths from the repository's root.
func repository(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(repositoryRoot), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && (name == "bin" || name == ".git") {
			return fs.SkipDir
		}
		if !entry.Type().IsRegular() {
			return nil
		}
		if text := read(t, name); utf8.ValidString(text) {
			files[name] = text
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// manual returns the pages in docs and in the repository's root.
func manual(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for name, text := range repository(t) {
		inManual := strings.HasPrefix(name, "docs/") || filepath.Dir(name) == "."
		if inManual && filepath.Ext(name) == ".md" {
			pages[name] = text
		}
	}
	return pages
}

// shellWord matches a word of a command line, keeping quoted text and $(...) together.
var shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\S)+`)

// checkCommandLine returns an error if line, the text after "minictl", names an unknown command or flag.
func checkCommandLine(root *cobra.Command, line string) error {
	cmd, words := root, shellWord.FindAllString(line, -1)
	for i := 0; i < len(words); i++ {
		switch word := words[i]; {
		case slices.Contains([]string{"#", "|", "&&", "<", ">", "--help"}, word):
			return nil
		case len(word) > 1 && word[0] == '-':
			takesNext, err := checkFlag(cmd, word)
			if err != nil {
				return err
			}
			if takesNext {
				i++
			}
		case cmd.HasSubCommands():
			if strings.ToUpper(word) == word {
				return nil // a placeholder
			}
			sub, _, err := cmd.Find([]string{word})
			if err != nil || sub == cmd && console.IsGroup(cmd) {
				return fmt.Errorf("%s has no command %s", cmd.CommandPath(), word)
			}
			cmd = sub
		case strings.Contains(cmd.Use, "[ARG...]"), strings.Contains(cmd.Use, "[ps OPTIONS]"):
			return nil // the rest belongs to another program
		}
	}
	return nil
}

// checkFlag checks a word such as --name or -itd, and reports whether the next word is its value.
func checkFlag(cmd *cobra.Command, word string) (takesNext bool, err error) {
	if long, ok := strings.CutPrefix(word, "--"); ok {
		name, _, hasValue := strings.Cut(long, "=")
		f := cmd.Flag(name)
		if f == nil {
			return false, fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), name)
		}
		return !hasValue && f.NoOptDefVal == "", nil
	}

	for i := 1; i < len(word); i++ {
		f := cmd.Flags().ShorthandLookup(word[i : i+1])
		if f == nil {
			return false, fmt.Errorf("%s has no flag -%c", cmd.CommandPath(), word[i])
		}
		if f.NoOptDefVal == "" {
			return i == len(word)-1, nil
		}
	}
	return false, nil
}

func TestCheckCommandLine(t *testing.T) {
	root := tree()
	for line, valid := range map[string]bool{
		"-H ssh://host1 ps -aq":           true,
		"run --name a busybox ping -Z":    true,
		"rm -f $(minictl ps -aq) # or -Z": true,
		"nosuch":                          false,
		"cluster nosuch":                  false,
		"run --name a --nosuch busybox":   false,
		"run -itZ busybox":                false,
		"network create name --nosuch=1":  false,
	} {
		if err := checkCommandLine(root, line); (err == nil) != valid {
			t.Errorf("minictl %s: error %v, want valid = %t", line, err, valid)
		}
	}
}

func TestCommandsInTheManual(t *testing.T) {
	root := tree()
	command := regexp.MustCompile("(?m)^(?: {4,}| *\\w*[#$] )(?:.*\\| )?minictl (.*)|`minictl\\s([^`]*)`")
	found := 0
	for path, text := range manual(t) {
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			found++
			if err := checkCommandLine(root, m[1]+m[2]); err != nil {
				t.Errorf("%s: %s: %v", path, m[0], err)
			}
		}
	}

	if found < 30 {
		t.Errorf("only %d commands found", found)
	}
}

func TestExamplesInTheHelp(t *testing.T) {
	root := tree()
	command := regexp.MustCompile(` minictl ([^|\n]*)`)
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, m := range command.FindAllStringSubmatch(cmd.Example, -1) {
			if err := checkCommandLine(root, m[1]); err != nil {
				t.Errorf("example of %s: %v", cmd.CommandPath(), err)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(root)
}

func TestMakeTargetsInTheManual(t *testing.T) {
	files := repository(t)
	makefile := files["Makefile"] + files["testing/tests.mk"]
	target := regexp.MustCompile("(?m)(?:^    |`|&& )make ([a-z0-9-]+)")
	for path, text := range manual(t) {
		for _, m := range target.FindAllStringSubmatch(text, -1) {
			pattern := m[1][:strings.LastIndex(m[1], "-")+1] + "%" // such as data-of-%
			if !strings.Contains(makefile, "\n"+m[1]+":") && !strings.Contains(makefile, "\n"+pattern+":") {
				t.Errorf("%s: the Makefile has no target %s", path, m[1])
			}
		}
	}
}

func TestChangelogBeginsWithThisRelease(t *testing.T) {
	got := regexp.MustCompile(`(?m)^## \d\S*`).FindString(read(t, "CHANGELOG.md"))
	if got != "## "+version.Number {
		t.Errorf("the first release in CHANGELOG.md is %q, want %s", got, version.Number)
	}
}
