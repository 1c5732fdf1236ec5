package input

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

func TestFilters(t *testing.T) {
	tests := []struct {
		in   string
		want api.Filters
	}{
		{"", nil},
		{"{}", api.Filters{}},
		{`{"label":{"a=b":true,"c":false}}`, api.Filters{"label": {"a=b": true, "c": true}}},
		{`{"label":["a=b","c"]}`, api.Filters{"label": {"a=b": true, "c": true}}},
		{`{"a":["x"],"b":{"y":true}}`, api.Filters{"a": {"x": true}, "b": {"y": true}}},
		{`{"a":[]}`, api.Filters{"a": {}}},
		{`{"a":null}`, api.Filters{"a": {}}},
		{`null`, api.Filters{}},
	}

	for _, tt := range tests {
		got, err := Filters(tt.in)
		if err != nil || !reflect.DeepEqual(got, tt.want) && len(got)+len(tt.want) > 0 {
			t.Errorf("%s: %v %v, want %v", tt.in, got, err, tt.want)
		}
		for term, values := range got {
			if values == nil {
				t.Errorf("%s: nil set for %s", tt.in, term)
			}
		}
	}
}

func FuzzFilters(f *testing.F) {
	for _, s := range []string{"", "{}", `{"a":["b"]}`, `{"a":{"b":true}}`, "null", "[", `{"a":null}`} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		got, err := Filters(s)
		if err != nil {
			if apierror.Status(err) != 400 {
				t.Fatalf("%d for %q", apierror.Status(err), s)
			}
			return
		}
		text, _ := json.Marshal(got)
		again, err := Filters(string(text))
		if err != nil || len(again) != len(got) {
			t.Fatalf("%s does not survive itself: %v", text, err)
		}
	})
}
