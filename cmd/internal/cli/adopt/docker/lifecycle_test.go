package docker

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
)

func TestOrder(t *testing.T) {
	container := func(service, dependencies string) adoption.Container {
		return adoption.Container{Project: "shop", Service: service, DependsOn: parseDependencies(dependencies)}
	}
	chain := []adoption.Container{container("api", "db:service_healthy:false"), container("db", ""), container("web", "api,db:service_started")}
	cycle := []adoption.Container{container("a", "b"), container("b", "a")}

	for _, c := range []struct {
		containers []adoption.Container
		waitsFor   func(c, other *adoption.Container) bool
		want       string
	}{
		{chain, dependsOn, "db api web"},
		{chain, isDependedOnBy, "web api db"},
		{cycle, dependsOn, "b a"},
	} {
		var mu sync.Mutex
		var order []string
		err := inOrder(slices.Clone(c.containers), c.waitsFor, func(c *adoption.Container) error {
			mu.Lock()
			defer mu.Unlock()
			order = append(order, c.Service)
			return errors.New("no error stops the others")
		})
		if got := strings.Join(order, " "); got != c.want || err == nil {
			t.Errorf("got %s and %v, want %s", got, err, c.want)
		}
	}
}
