package nl

import "testing"

func TestOverrunSubscriptionIsEnded(t *testing.T) {
	var ended <-chan struct{}
	overrun := func(updates chan<- int, done <-chan struct{}) error {
		ended = done
		close(updates)
		return nil
	}
	if err := watch(t.Context(), "numbers", overrun, always, func() {}); err == nil {
		t.Error("no error")
	}

	select {
	case <-ended:
	default:
		t.Error("the socket stays open")
	}
}
