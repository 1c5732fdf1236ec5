package sparse

import (
	"encoding/json"
	"testing"
)

func TestJSON(t *testing.T) {
	for given, want := range map[string]string{
		`{"a": {"b": [], "c": null}}`:       "",
		`""`:                                "",
		`{"b": 0, "a": "", "c": {}}`:        `{"a":"","b":0}`,
		`[{"a": 1, "b": {"c": []}}, {}, 2]`: `[{"a":1},null,2]`,
	} {
		if got := JSON(json.RawMessage(given)); got != want {
			t.Errorf("%s becomes %s, want %s", given, got, want)
		}
	}
}
