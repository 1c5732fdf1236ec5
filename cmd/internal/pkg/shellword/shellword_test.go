package shellword

import (
	"os/exec"
	"strings"
	"testing"
	"unicode"
)

func TestShellGetsTheWords(t *testing.T) {
	words := []string{"db:/data", "/my data", "a;b", "it's", "$HOME", "*", "", "=x", "größe", "\x1b[2J'\\", "a\nb", "\xff", "\u202e"}
	line := Join(words)
	if strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) || !strings.HasPrefix(line, "db:/data '/my data' ") {
		t.Errorf("the line is %q", line)
	}

	out, err := exec.CommandContext(t.Context(), "bash", "-c", `printf '%s|' `+line).Output()
	if want := strings.Join(words, "|") + "|"; err != nil || string(out) != want {
		t.Errorf("got %q, %v; want %q", out, err, want)
	}
}
