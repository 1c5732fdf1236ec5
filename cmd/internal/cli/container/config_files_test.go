package container

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestWrittenFiles reads files that users write as Windows saves them, and says in which line another one is wrong.
func TestWrittenFiles(t *testing.T) {
	write := func(text string) string {
		t.Helper()
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	wide := func(text string) string { // ASCII alone
		return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	}

	const env = "# mine\r\nA=1\r\nB=two words\r\n\r\nHERE\r\nGONE\r\n"
	here := func(key string) (string, bool) { return "x", key == "HERE" }
	for _, text := range []string{env, "\ufeff" + env, wide(env)} {
		if got, err := readPairs([]string{write(text)}, []string{"A=3"}, here); err != nil || !slices.Equal(got, []string{"A=1", "B=two words", "HERE=x", "A=3"}) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	if _, err := readPairs([]string{write("A=1\nB=\xfc")}, nil, nil); err == nil || !strings.Contains(err.Error(), "file: line 2: the text is not UTF-8") {
		t.Errorf("another encoding: %v", err)
	}

	const profile = "{\r\n \"defaultAction\": \"SCMP_ACT_ALLOW\"\r\n}\r\n"
	for _, text := range []string{profile, "\ufeff" + profile, wide(profile)} {
		if got, err := parseSecurityOpt("seccomp=" + write(text)); err != nil || got != `seccomp={"defaultAction":"SCMP_ACT_ALLOW"}` {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{
		"{\n\"defaultAction\": \"SCMP_ACT_ALLOW\",\n}":                                    "line 3: invalid character '}'",
		"{\"defaultAction\": \"SCMP_ACT_ERRNO\",\n\"defaultAction\": \"SCMP_ACT_ALLOW\"}": `duplicate field "defaultAction"`,
	} {
		if _, err := parseSecurityOpt("seccomp=" + write(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}
