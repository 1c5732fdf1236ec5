package advice

import (
	"errors"
	"io"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

func TestOnHost(t *testing.T) {
	for message, want := range map[string]string{
		"remove it with minictl volume rm data":           "remove it with minictl --node h2 volume rm data",
		"see `minictl info`, or:\n  minictl system prune": "see `minictl --node h2 info`, or:\n  minictl --node h2 system prune",
		"minictl volume export a | minictl volume import": "minictl --node h2 volume export a | minictl --node h2 volume import",
		"minictl volume move data self, or":               "minictl volume move data h2, or",
	} {
		if got := OnHost("h2", message); got != want || OnHost("h3", got) != want {
			t.Errorf("%q became %q, and then %q; want %q", message, got, OnHost("h3", got), want)
		}
	}

	for _, message := range []string{
		"minictl --node h1 volume rm data", "minictl service rm db", "minictl volume restore data", "minictl volume export --copy data",
		"minictl network rm ingress", "run `minictl cluster leave` on it", "minictl runs on x86_64", "minictl starts it", "minictl ",
	} {
		if got := OnHost("h2", message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
}

func TestCommandsForAnotherHostStay(t *testing.T) {
	for _, message := range []string{
		"it has another volume named data: if that is not needed, remove it there with minictl volume rm data",
		"containers outside services use it; first run there: minictl stop db",
		"containers outside services cannot follow it; first run on h3: minictl stop db",
		"Docker has one with data on h3. There, after docker compose stop:\n    minictl volume export a | minictl volume import b",
	} {
		if got := OnHost("h2", message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
}

func TestErrorOnHost(t *testing.T) {
	err := ErrorOnHost("h2", errors.Join(errdefs.ErrConflict.WithMessage("first run minictl stop db")))
	if !errdefs.IsConflict(err) || apierror.Sentence(err) != "first run minictl --node h2 stop db" {
		t.Errorf("%q of the class %v", apierror.Sentence(err), errdefs.Resolve(err))
	}
	if ErrorOnHost("h2", nil) != nil || ErrorOnHost("h2", io.EOF) != io.EOF { //nolint:errorlint // readers compare with ==
		t.Error("an error without a command has changed")
	}
}
