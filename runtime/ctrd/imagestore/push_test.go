package imagestore_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// TestPushAgain: a registry that has taken a layer and fails is sent it again.
func TestPushAgain(t *testing.T) {
	r := newHost(t).start(t)
	g, name, _ := gated(t, random(t, 1000, 3<<20))
	if err := r.Pull(t.Context(), name, "", nil, new(lines)); err != nil {
		t.Fatal(err)
	}

	for _, status := range []int{http.StatusServiceUnavailable, http.StatusInternalServerError, http.StatusTooManyRequests, 0} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			to := fmt.Sprint(name, status)
			if err := r.Tag(t.Context(), name, to); err != nil {
				t.Fatal(err)
			}
			g.Refuse(1, status, "", uploads)
			var out lines
			if err := r.Push(t.Context(), to, false, nil, &out); err != nil {
				t.Fatal(err)
			}
			if err := r.Pull(t.Context(), to, "", nil, new(lines)); err != nil {
				t.Errorf("what was pushed: %v", err)
			}
		})
	}
}

// uploads reports whether a request uploads a blob.
func uploads(r *http.Request) bool {
	return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/blobs/uploads/")
}
