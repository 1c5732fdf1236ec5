package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/minictl/minictl/testing/bench/daily"
)

// dailyParts returns the parts of the package daily.
func (b *bench) dailyParts() (parts []part) {
	for _, p := range daily.Parts() {
		parts = append(parts, part{"daily-" + p.Name, func() error {
			opts := b.daily
			opts.Rounds = b.rounds(1)
			opts.Peers = b.table.Peer == dockerName
			opts.Log, opts.Interrupt = b.Log, b.Interrupt
			b.Logf("to repeat with the same input: -seed %d", opts.Seed)
			return daily.Measure(p, opts, &b.dailyTable)
		}})
	}
	return parts
}

// addDailyFlags declares the flags of the daily parts.
func (b *bench) addDailyFlags() {
	b.daily = daily.Options{Usual: true, Tenfold: true, Interfaces: daily.AllInterfaces()}
	flag.Uint64Var(&b.daily.Seed, "seed", rand.Uint64N(1e9), "draw the input of the daily parts from this `number`")

	flag.Func("size", "measure the daily parts at one `size` only: usual or tenfold", func(size string) error {
		b.daily.Usual, b.daily.Tenfold = size == "usual", size == "tenfold"
		if !b.daily.Usual && !b.daily.Tenfold {
			return fmt.Errorf("no size %q", size)
		}
		return nil
	})

	flag.Func("through", "measure the daily parts through these `interfaces` only: cli, docker, ssh", func(names string) error {
		b.daily.Interfaces = nil
		for name := range strings.SplitSeq(names, ",") {
			if !slices.Contains(daily.AllInterfaces(), daily.Interface(name)) {
				return fmt.Errorf("no interface %q", name)
			}
			b.daily.Interfaces = append(b.daily.Interfaces, daily.Interface(name))
		}
		return nil
	})
}
