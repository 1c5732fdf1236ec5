package networkrouter

import (
	"strings"
	"testing"
)

func TestGoodNames(t *testing.T) {
	for _, name := range []string{"a", "my net", "proj_default", "näme", strings.Repeat("x", 255)} {
		if err := checkNetworkName(name); err != nil {
			t.Error(err)
		}
	}
}
