package apierror

import (
	"errors"
	"testing"
)

func TestWithNote(t *testing.T) {
	for text, want := range map[string]string{"full": "full; kept", "full:\n    prune": "full:\n    prune\n(kept)"} {
		cause := errors.New(text)
		if got := WithNote(cause, "kept"); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("%q, want %q with its cause", got, want)
		}
	}
}
