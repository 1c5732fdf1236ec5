package constraint

import (
	"fmt"
	"testing"
)

func TestParse(t *testing.T) {
	for expr, want := range map[string]string{
		"node.role==manager":   "",
		"node.role":            "constraint expected one operator from ==, !=",
		"node.role=manager":    "constraint expected one operator from ==, !=",
		"node role==manager":   "key 'node role' is invalid",
		"1node==x":             "key '1node' is invalid",
		"==x":                  "key '' is invalid",
		"node.role==":          "value '' is invalid",
		"node.labels.a==b~c":   "value 'b~c' is invalid",
		"node.labels.a==b c/d": "",
	} {
		_, err := Parse([]string{expr})
		if got := fmt.Sprint(err); got != want && (want != "" || err != nil) {
			t.Errorf("%s: %v, want %q", expr, err, want)
		}
	}
}
