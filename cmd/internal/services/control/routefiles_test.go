package control

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPasswordsAndPagesOfRoutes(t *testing.T) {
	const passwords = "ann:{SHA}P8sXUw+lKBR1Z3YIEPcnJ0aPOJs=\n"
	c, ctx := newControl(t), t.Context()
	want := func(got, part string) {
		t.Helper()
		if !strings.Contains(got, part) {
			t.Errorf("got %q, want %q", got, part)
		}
	}
	route := func(text string) string { return apply(t, c, withRoutes("web", text), api.ServiceOptions{}) }

	for name, data := range map[string]string{"team": passwords, "plain": passwords + "bob:hunter2"} {
		if _, err := c.Contents().SecretCreate(ctx, swarm.SecretSpec{Annotations: swarm.Annotations{Name: name}, Data: []byte(data)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Contents().ConfigCreate(ctx, swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "sorry"}, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}

	want(route("a.com:80,auth=none"), "minictl secret create none")
	want(route("a.com:80,error-page=none"), "minictl config create none")
	want(route("a.com:80,auth=plain"), "secret plain, for the passwords of a.com: line 2")
	want(fmt.Sprint(c.RouteClaims().CheckRouteOptions(ctx, withRoutes("web", "a.com:80,auth=plain"))), "line 2")

	want(route("b.com:80 a.com:80,AUTH=team,error-page=sorry"), "https://b.com leads to the same pages")
	want(fmt.Sprint(c.Contents().SecretRemove(ctx, "team")), "web (for the passwords of a.com)")
	want(fmt.Sprint(c.Contents().ConfigRemove(ctx, "sorry")), "web (for the error page of a.com)")
	_, err := c.Contents().Replace(ctx, nounSecret, "team", []byte("nonsense"))
	want(fmt.Sprint(err), "line 1")

	want(route("a.com:80,sticky"), "no longer asks for a password")
}
