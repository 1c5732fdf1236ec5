package typo

import "testing"

func TestNearest(t *testing.T) {
	names := []string{"data-root", "debug", "mtu", "log-opts", "log-driver"}
	for word, want := range map[string]string{
		"data-rot": "data-root", "Debug": "debug", "MTU": "mtu", "log-opt": "log-opts", "log_driver": "log-driver", "LogDriver": "log-driver", "storage": "",
	} {
		if got := Nearest(word, names); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
}

// TestSwapped checks that a name with swapped letters beats one with other letters.
func TestSwapped(t *testing.T) {
	names := []string{"dns", "rm", "rmi", "run"}
	for word, want := range map[string]string{"rnu": "run", "urn": "run", "rmm": "rm", "dsn": "dns"} {
		if got := Nearest(word, names); got != want {
			t.Errorf("%s: %q, want %q", word, got, want)
		}
	}
}
