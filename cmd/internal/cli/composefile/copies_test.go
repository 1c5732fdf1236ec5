package composefile

import (
	"fmt"
	"strings"
	"testing"
)

func TestCopies(t *testing.T) {
	const text = `x-copies: &often
  every: 15m
  keep: "${KEEP:-3}"
services:
  db: {image: postgres, volumes: ["pg:/pg", "shared:/shared"], x-copies: *often}
volumes:
  pg:
    x-copies: *often
  shared:
    external: true
    x-copies: {<<: *often, host: host3}
  spare: {name: other, x-copies: {every: 1h}}
  slip: {x-copy: *often}
`
	p, err := Load(t.Context(), Options{Dir: files{"compose.yaml": strings.ReplaceAll(text, "\n", "\r\n")}.write(t)})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, w := range p.Copies {
		got = append(got, fmt.Sprintf("%s %s %d %q %t", w.Volume, w.Interval(), w.Keep, w.To, w.Unused))
	}
	wantText(t, "the schedules", got, `[shop_pg 15m 3 "" false shared 15m 3 "host3" false other 1h 0 "" true]`)
	wantText(t, "the warnings", p.Warnings, "services.db.x-copies: nothing is copied", "volumes.slip.x-copy: nothing is copied")

	_, err = translate(t, Options{Dir: files{"compose.yaml": strings.Replace(text, "keep", "kep", 1)}.write(t)}, afar)
	wantText(t, "the refusal", err, "compose.yaml:3: volumes.pg.x-copies.kep: there is no such key")
}
