package imagestore_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/image"
)

// Errors carry the registry's own reason, and docker's advice only if there is none.
func TestRegistryMessages(t *testing.T) {
	r := newHost(t).start(t)
	g, name, _ := gated(t, random(t, 1000))
	if err := r.Pull(t.Context(), name, "", nil, new(lines)); err != nil {
		t.Fatal(err)
	}

	body := func(code, message string) string {
		b, err := json.Marshal(map[string]any{"errors": []map[string]any{{"code": code, "message": message, "detail": map[string]int{"n": 1}}}})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}

	const login, usual = "repository does not exist or may require 'docker login': ", "denied: requested access to the resource is denied"
	for i, c := range []struct {
		what   string
		status int
		body   string
		want   string // after "push NAME: ", or all after a space
		class  func(error) bool
	}{
		{"a quota", 403, body("DENIED", "your quota is used up"), "denied: your quota is used up", errdefs.IsPermissionDenied},
		{"the usual", 403, body("DENIED", "requested access to the resource is denied"), " " + login + usual, errdefs.IsPermissionDenied},
		{"a page", 403, "<html>Forbidden</html>", " " + login + usual, errdefs.IsPermissionDenied},
		{"nothing", 403, "", " " + login + usual, errdefs.IsPermissionDenied},
		{"a size", 413, body("SIZE_INVALID", "layers of 1 GB at most\x1b[2J"), "size invalid: layers of 1 GB at most [2J", nil},
		{"a fault", 502, "", "502 Bad Gateway", nil},
	} {
		to := fmt.Sprint(name, i)
		if err := r.Tag(t.Context(), name, to); err != nil {
			t.Fatal(err)
		}
		g.Refuse(1, c.status, c.body, uploads)
		err := r.Push(t.Context(), to, false, nil, new(lines))
		want := "push " + to + ":latest: " + c.want
		if c.want[0] == ' ' || c.status == 502 {
			want = c.want
		}
		if err == nil || !strings.Contains(err.Error(), want) || c.class != nil && !c.class(err) {
			t.Errorf("push, %s: %v, want %s", c.what, err, want)
		}
	}

	manifests := func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/manifests/") }
	for _, c := range []struct {
		status     int
		body, want string
		class      func(error) bool
	}{
		{403, body("DENIED", "the licence has ended"), "pull " + name + ":latest: denied: the licence has ended", errdefs.IsNotFound},
		{403, "", "pull access denied for " + name + ", " + login + usual, errdefs.IsNotFound},
	} {
		g.Refuse(2, c.status, c.body, manifests) // HEAD has no body
		if err := r.Pull(t.Context(), name, "", nil, new(lines)); err == nil || !strings.Contains(err.Error(), c.want) || !c.class(err) {
			t.Errorf("pull: %v, want %s", err, c.want)
		}
	}

	g.Refuse(1, 403, body("DENIED", "this address is not let in"), func(r *http.Request) bool { return r.URL.Path == "/v2/" })
	host, _, _ := strings.Cut(name, "/")
	if _, err := r.Login(t.Context(), image.Auth{ServerAddress: host, Username: "u", Password: "p"}); err == nil || !strings.Contains(err.Error(), "not let in") {
		t.Errorf("login: %v", err)
	}
}
