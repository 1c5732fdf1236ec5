package stackfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestSlipsWithOwnKeys(t *testing.T) {
	for text, want := range map[string]string{
		`services: {web: {x-cron: "@daily"}}`:             "write x-schedule",
		`services: {web: {x-domains: [a.test]}}`:          "the key x-routes",
		`volumes: {pg: {x-backup: daily}}`:                "it has no effect",
		`x-copies: {every: 1d}`:                           "it has no effect",
		`services: {web: {x-schedule: @daily, image: a}}`: `x-schedule: "@daily"`,
	} {
		var s Stack
		err := s.Add("stack.yml", []byte(text))
		if got := fmt.Sprint(err, s.droppedKeys(), s.refusedKeys()); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
