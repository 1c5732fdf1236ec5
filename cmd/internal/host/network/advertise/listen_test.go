package advertise

import "testing"

func TestWithListen(t *testing.T) {
	for _, c := range []struct{ advertise, listen, want string }{
		{"", "", "127.0.0.1"},
		{"eth7", "0.0.0.0", "eth7"},
		{"eth7:3000", "::", "eth7:3000"},
		{"", "0.0.0.0:3000", "127.0.0.1:3000"},
		{"", "lo", "127.0.0.1:7946"},
		{"lo", "127.0.0.1:3000", "127.0.0.1:3000"},
		{"lo:3000", "127.0.0.1", "127.0.0.1:3000"},
		{"lo:3000", "0.0.0.0:4000", ""},
		{"lo", "nosuchlink", ""},
	} {
		got, err := WithListen(c.advertise, c.listen, "127.0.0.1")
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
