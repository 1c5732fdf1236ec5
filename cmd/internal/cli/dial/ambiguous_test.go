package dial

import "testing"

func TestIsOtherMachine(t *testing.T) {
	const production = "ssh://root@prod.invalid" + defaultSocket
	for _, c := range []struct {
		engine, daemon string
		want           bool
	}{
		{"ssh://staging.invalid", production, true},
		{"ssh://staging.invalid", DefaultHost, true},
		{"staging.invalid", production, true},
		{"tcp://192.0.2.1:2376", production, true},
		{"ssh://root@prod.invalid:2222", production, true},
		{"ssh://vagrant@127.0.0.1:2222", production, true},
		{"ssh://%zz", production, true},

		{"ssh://deploy@PROD.invalid:22", production, false},
		{"tcp://prod.invalid:2376", production, false},
		{"unix:///run/user/1000/docker.sock", production, false},
		{"npipe:////./pipe/docker_engine", production, false},
		{"tcp://localhost:2375", production, false},
		{"tcp://[::1]:2375", production, false},
		{":2375", production, false},
	} {
		if got := isOtherMachine(c.engine, c.daemon); got != c.want {
			t.Errorf("%s beside %s: got %t", c.engine, c.daemon, got)
		}
	}
}
