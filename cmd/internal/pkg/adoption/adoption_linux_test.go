package adoption

import (
	"os"
	"path/filepath"
	"testing"
)

func TestMoveCountsAsInterruptedOnceItsCommandHasEnded(t *testing.T) {
	for state, want := range map[State]int{Copying: 0, Stopping: 1, Deploying: 1, Adopted: 0, Returning: 1, Starting: 1, Returned: 0} {
		root := t.TempDir()
		lock, err := Lock(root)
		if err != nil {
			t.Fatal(err)
		}
		if err := (Record{}).With(Move{Projects: []string{"shop"}, State: state}).Save(root); err != nil {
			t.Fatal(err)
		}
		if _, err := Lock(root); err == nil || len(Interrupted(root)) > 0 {
			t.Errorf("%s: while the command runs, a second one gets %v, and %q are interrupted", state, err, Interrupted(root))
		}

		if err := lock.Close(); err != nil || len(Interrupted(root)) != want {
			t.Errorf("%s: afterwards %q are interrupted (%v)", state, Interrupted(root), err)
		}
	}
}

func TestUnknownRecordIsRefused(t *testing.T) {
	for _, text := range []string{`{"version": 2}`, `{"version": 1, "mov`} {
		root := t.TempDir()
		if err := os.WriteFile(filepath.Join(root, FileName), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(root); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
