package engine

import (
	"reflect"
	"testing"
)

func TestParseCPUList(t *testing.T) {
	got, err := parseCPUList("0-2,7\n")
	if err != nil || !reflect.DeepEqual(got, []int{0, 1, 2, 7}) {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"x", "1-", "2-1", "-1", "1,,2", "0-99999999"} {
		if _, err := parseCPUList(bad); err == nil {
			t.Errorf("%q: no error", bad)
		}
	}
}
