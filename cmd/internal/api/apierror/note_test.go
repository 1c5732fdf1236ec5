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

func TestWithoutAdvice(t *testing.T) {
	for message, want := range map[string]string{
		"h1 is down. If another manager has it too, run there:\n    minictl backup init /nas": "h1 is down",
		"restic has failed. It says: wrong password.\nFatal":                                  "restic has failed. It says: wrong password",
		"lost contact with h1": "lost contact with h1",
	} {
		if got := WithoutAdvice(errors.New(message)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
