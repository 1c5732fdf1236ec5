package antispoof

import "testing"

func TestPassive(t *testing.T) {
	spec := fullSpec
	spec.Answers = []uint16{80, 8000}
	pass := run(t, spec)

	tcp := func(version, fragment, saddr, port, flags string) string {
		return own + "0800" + version + "000028 0000" + fragment + "40060000" + saddr + "0a000009" + port + "c000 00000000 00000000 50" + flags +
			"ffff 00000000"
	}
	for what, c := range map[string]struct {
		frame string
		want  bool
	}{
		"an accepted connection": {tcp("45", "4000", own4, "1f40", "12"), true},
		"on another port":        {tcp("45", "4000", own4, "1f41", "12"), false},
		"data from a former one": {tcp("45", "4000", own4, "1f41", "18"), true},
		"a refusal":              {tcp("45", "4000", own4, "0050", "14"), true},
		"a new connection":       {tcp("45", "4000", own4, "0050", "02"), false},
		"one with ECN":           {tcp("45", "4000", own4, "0050", "c2"), false},
		"IP options":             {tcp("46", "4000", own4, "0050", "10"), false},
		"a first fragment":       {tcp("45", "2000", own4, "0050", "10"), false},
		"a later one":            {tcp("45", "0001", own4, "0050", "10"), false},
		"another's address":      {tcp("45", "4000", other4, "0050", "10"), false},
		"UDP":                    {ip4(own, own4) + "000000000010000000000000", false},
		"IPv6":                   {ip6(own, "11", "40", own6, "0001000200080000"), false},
		"ARP":                    {arp(own, "02420a000002", own4), true},
	} {
		if got := pass(c.frame); got != c.want {
			t.Errorf("%s passes: %v", what, got)
		}
	}
}
