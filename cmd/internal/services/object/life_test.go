package object

import "testing"

// A successor finds the data by that field, even if the next run never becomes ready.
func TestNextRunKeepsTheAnonymousVolumes(t *testing.T) {
	next := Status{Anonymous: map[string]string{"/data": "v1"}}.NextRun()
	if next.Anonymous["/data"] != "v1" {
		t.Errorf("the next run has %v", next.Anonymous)
	}
}
