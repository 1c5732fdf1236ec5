package version

import "testing"

func TestFromModule(t *testing.T) {
	for module, want := range map[string]string{
		"v0.2.0":                               "0.2.0",
		"0.2.0-rc.1":                           "0.2.0-rc.1",
		"v0.2.1-0.20261225064500-90882fa1b2c3": "0.2.1-0.20261225064500-90882fa1b2c3",
		"v0.0.0-20261225064500-90882fa1b2c3+dirty": "0.1.1-0.20261225064500-90882fa1b2c3+dirty",
		"(devel)": "0.1.1-0+unknown",
		"":        "0.1.1-0+unknown",
	} {
		if got := fromModule(module); got != want {
			t.Errorf("%q: %q, want %q", module, got, want)
		}
	}
}
