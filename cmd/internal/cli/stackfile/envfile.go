package stackfile

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/docker/cli/pkg/kvfile"
)

// literals are what compose interprets in the values of an env_file, and stacks do not.
var literals = []struct {
	what  string
	match *regexp.Regexp
}{
	{"quotes", regexp.MustCompile(`^["']`)},
	{"comments", regexp.MustCompile(`^[^"']*\s#`)},
	{"spaces at either end", regexp.MustCompile(`^[\s\p{Zs}]|[\s\p{Zs}]$`)},
	{"unexpanded variables", regexp.MustCompile(`\$\{\w+.*\}`)},
}

// envFiles warns of values in env_files that differ from what compose makes of them.
func (s *Stack) envFiles() (out []string) {
	seen := map[string]bool{}
	for _, key := range s.find("services.*.env_file") {
		for _, n := range key.texts() {
			path := n.text()
			if !filepath.IsAbs(path) {
				path = filepath.Join(s.Dir, path)
			}
			if !seen[path] {
				out = append(out, checkEnvFile(n.text(), readAgain(path))...)
			}
			seen[path] = true
		}
	}
	return out
}

func checkEnvFile(name string, text []byte) (out []string) {
	lines, err := kvfile.ParseFromReader(bytes.NewReader(text), nil)
	switch {
	case err != nil:
		return nil
	case bytes.Count(text, []byte("\r")) > bytes.Count(text, []byte("\r\n")):
		return []string{name + ": a carriage return alone does not end a line: save the file with LF or CRLF line ends"}
	}

	for _, l := range literals {
		var keys []string
		for _, line := range lines {
			if key, value, _ := strings.Cut(line, "="); l.match.MatchString(value) {
				keys = append(keys, key)
			}
		}
		if len(keys) > 0 {
			out = append(out, fmt.Sprintf("%s: unlike in compose, %s are part of the value of %s", name, l.what, list(keys)))
		}
	}
	return out
}

// readAgain returns a file's content, unless reading would take it away from the loader, as with a pipe.
func readAgain(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, _ := os.ReadFile(path) // the loader reports the files that it cannot read
	return text
}
