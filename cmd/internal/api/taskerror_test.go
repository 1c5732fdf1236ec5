package api

import "testing"

func TestPlainTaskError(t *testing.T) {
	for text, want := range map[string]string{
		"task: non-zero exit (1)":                                    "task: non-zero exit (1)",
		"task: non-zero exit (137): out of memory":                   "out of memory (exit code 137)",
		"task: non-zero exit (143): dockerexec: unhealthy container": "its health check failed",
		"db: dockerexec: unhealthy container\nweb":                   "db: its health check failed\nweb",
	} {
		if got := PlainTaskError(text); got != want {
			t.Errorf("%q reads %q, want %q", text, got, want)
		}
	}
}
