package endpoints

import "testing"

// A repair must not recreate the links that a teardown has just removed.
func TestNoRepairDuringTeardown(t *testing.T) {
	e, repairs := New(Config{}), 0

	e.unplugging.RLock()
	e.UnlessTearingDown(func() { repairs++ })
	e.unplugging.RUnlock()
	if repairs != 0 {
		t.Error("repaired during a teardown")
	}

	e.UnlessTearingDown(func() { repairs++ })
	if repairs != 1 {
		t.Errorf("%d repairs afterwards", repairs)
	}
}
