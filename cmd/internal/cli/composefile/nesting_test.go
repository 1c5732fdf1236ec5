package composefile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestDeepNesting(t *testing.T) {
	const plain = "services: {a: {image: a}}\n"
	deep := plain + "x-a: " + strings.Repeat("[", 9000) + strings.Repeat("]", 9000)
	chain := plain + "x-0: &a0 []\n"
	for i := range 2 * maxNesting {
		chain += fmt.Sprintf("x-%d: &a%[1]d [*a%d]\n", i+1, i)
	}

	for want, f := range map[string]files{
		"compose.yaml:2": {"compose.yaml": deep},
		"compose.yaml:4": {"compose.yaml": plain + "---\n" + deep},
		"compose.yaml:":  {"compose.yaml": chain},
		"other.yaml:2":   {"compose.yaml": "include: [other.yaml]", "other.yaml": deep},
		"base.yaml:2":    {"compose.yaml": "services: {b: {extends: {file: base.yaml, service: a}}}", "base.yaml": deep},
	} {
		_, err := Load(t.Context(), Options{Dir: f.write(t)})
		wantText(t, "the error", err, want, "nested more than 100 levels")
	}
}

// cancelling is standard input that stays silent, and ends a context when it is read.
type cancelling struct {
	io.Reader
	cancel func()
}

func (c cancelling) Read(p []byte) (int, error) {
	c.cancel()
	return c.Reader.Read(p)
}

func TestASignalEndsLoad(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	defer w.Close()

	if _, err := Load(ctx, Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: cancelling{r, cancel}}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
