package containerrouter

import (
	"strings"
	"testing"
)

func TestGoodNames(t *testing.T) {
	for _, name := range []string{"web", "/web", "a1", "0_.-", strings.Repeat("x", 255)} {
		if err := checkContainerName(name); err != nil {
			t.Error(err)
		}
	}
}
