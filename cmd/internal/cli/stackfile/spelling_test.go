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

func TestCopiesAreTurnedOff(t *testing.T) {
	var s Stack
	err := s.Add("stack.yml", []byte(`
services:
  web: {volumes: ["cache:/cache:rw", "rows:/rows", {type: bind, source: /srv/media, target: /media, x-copies: false}]}
volumes: {cache: {x-copies: false}, rows: {}}`))
	wishes, copiesErr := s.Copies("shop")
	got := fmt.Sprint(err, copiesErr, wishes, s.droppedKeys(), s.Exclusions("shop"))
	if want := "<nil> <nil> [] [] map[shop_web:[/cache /media]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
