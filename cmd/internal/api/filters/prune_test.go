package filters

import (
	"testing"
	"time"
)

func TestPrune(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name string
		f    Set
		want bool
	}{
		{"none", nil, true},
		{"label", Set{"label": {"a=1": true}}, true},
		{"other label", Set{"label": {"a=2": true}}, false},
		{"not this label", Set{"label!": {"a": true}}, false},
		{"not another label", Set{"label!": {"b": true}}, true},
		{"not both of these labels", Set{"label!": {"a": true, "b": true}}, true},
		{"older than a minute", Set{"until": {"1m": true}}, true},
		{"older than a day", Set{"until": {"24h": true}}, false},
		{"until a time", Set{"until": {"1000000000": true}}, false},
	} {
		p, err := NewPrune(c.f)
		if err != nil || p.Takes(map[string]string{"a": "1"}, now.Add(-time.Hour)) != c.want {
			t.Errorf("%s: %v", c.name, err)
		}
	}

	for _, f := range []Set{{"nope": {"x": true}}, {"until": {"soon": true}}, {"until": {"1h": true, "2h": true}}, {"dangling": {"1": true}}} {
		if _, err := NewPrune(f); err == nil {
			t.Errorf("%v: taken", f)
		}
	}
}
