package journald

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

func TestAStalledJournalHoldsOutputUpOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		thaw := make(chan struct{})
		w := &Writer{fields: map[string]string{}, send: func(message string, _ journal.Priority, _ map[string]string) error {
			<-thaw
			got = append(got, message)
			return nil
		}}

		began := time.Now()
		for _, line := range []string{"a", "b", "c"} {
			if w.Send(began, false, false, []byte(line)) == nil || time.Since(began) != sendTimeout {
				t.Errorf("%s: no error, or one after %s", line, time.Since(began))
			}
		}

		close(thaw)
		synctest.Wait()
		if err := w.Send(began, false, false, []byte("d")); err != nil || !slices.Equal(got, []string{"a", "d"}) {
			t.Errorf("sent %q, %v", got, err)
		}
	})
}
