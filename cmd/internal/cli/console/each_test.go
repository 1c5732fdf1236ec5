package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestInterruptedNamesHaveNotFailed(t *testing.T) {
	var out, errs strings.Builder
	c := New(io.NopCloser(strings.NewReader("")), &out, &errs)
	err := c.EachError([]string{"slow", "quick", "slower"}, "stop containers", func(name string) error {
		if name == "quick" {
			return nil
		}
		return fmt.Errorf("stop %s: %w", name, context.Canceled)
	})
	if !errors.Is(err, context.Canceled) || out.String() != "quick\n" || errs.Len() > 0 {
		t.Errorf("%v, after the output %q and the errors %q", err, &out, &errs)
	}
}
