package lab

import (
	"fmt"
	"slices"
	"strings"
)

// way is one direction between two hosts.
type way struct{ from, to *Host }

// cut returns the nft rule that drops its frames. Beyond a router, a host is known only by its public address.
func (w way) cut() string {
	switch shared := w.from.router != nil && !w.from.router.oneToOne; {
	case w.from.router == w.to.router:
		return fmt.Sprintf("iifname %q oifname %q drop", w.from.port(), w.to.port())
	case shared:
		return fmt.Sprintf("iifname %q ip daddr %s drop", w.from.name, w.to.PublicAddr())
	default:
		return fmt.Sprintf("oifname %q ip saddr %s drop", w.to.name, w.from.PublicAddr())
	}
}

// Partition stops every frame between two hosts, both ways, until Heal.
func (l *Lab) Partition(a, b *Host) {
	l.tb.Helper()
	l.underlay.partitions[pair(a, b)] = true
	l.applyFaults()
}

// Isolate partitions a host from all existing hosts. It can still reach Gateway.
func (l *Lab) Isolate(h *Host) {
	l.tb.Helper()
	for _, other := range l.hosts {
		if other != h {
			l.underlay.partitions[pair(h, other)] = true
		}
	}
	l.applyFaults()
}

// Heal ends the partition of two hosts; HealAll ends every fault on the underlay.
func (l *Lab) Heal(a, b *Host) {
	l.tb.Helper()
	delete(l.underlay.partitions, pair(a, b))
	l.applyFaults()
}

// HealAll takes away every partition, drop and loss.
func (l *Lab) HealAll() {
	l.tb.Helper()
	clear(l.underlay.partitions)
	l.underlay.faults, l.underlay.mutes = nil, nil
	l.applyFaults()
}

// Drop drops a machine's traffic to a destination port, in both directions. Drop(h, "udp", 4789) simulates a firewall that
// blocks VXLAN.
func (l *Lab) Drop(m Machine, proto string, port uint16) {
	l.tb.Helper()
	for _, dir := range []string{"iifname", "oifname"} {
		l.underlay.faults = append(l.underlay.faults, fmt.Sprintf("%s %q %s dport %d drop", dir, m.uplink().name, proto, port))
	}
	l.applyFaults()
}

// Loss drops the given part, in percent, of the frames that go to a host.
func (l *Lab) Loss(h *Host, percent int) {
	l.tb.Helper()
	rule := fmt.Sprintf("oifname %q drop", h.name)
	if percent < 100 { // nft refuses a comparison that is always true
		rule = fmt.Sprintf("oifname %q numgen random mod 100 < %d drop", h.name, percent)
	}
	l.underlay.faults = append(l.underlay.faults, rule)
	l.applyFaults()
}

// Mute drops all frames from one host to another, in that direction only, until HealAll.
func (l *Lab) Mute(from, to *Host) {
	l.tb.Helper()
	l.underlay.mutes = append(l.underlay.mutes, way{from, to})
	l.applyFaults()
}

// Unplug takes the cable out of a machine's port (the machine sees no carrier); Plug puts it back.
func (l *Lab) Unplug(m Machine) { l.tb.Helper(); l.port(m, "down") }

// Plug puts the cable back.
func (l *Lab) Plug(m Machine) { l.tb.Helper(); l.port(m, "up") }

func (l *Lab) port(m Machine, state string) {
	l.tb.Helper()
	if err := runIn(l.underlay.pid(), netOnly, "", "ip", "link", "set", "dev", m.uplink().name, state); err != nil {
		l.tb.Fatalf("lab: %v", err)
	}
}

func pair(a, b *Host) way {
	if a.name > b.name {
		a, b = b, a
	}
	return way{a, b}
}

// applyFaults writes the whole table in one transaction.
func (l *Lab) applyFaults() {
	l.tb.Helper()
	if err := runIn(l.underlay.pid(), netOnly, l.underlay.faultTable(), "nft", "-f", "-"); err != nil {
		l.tb.Fatalf("lab: set faults: %v", err)
	}
}

// faultTable returns the nft script for the faults. It declares the table first, so that the delete always succeeds.
func (u *underlay) faultTable() string {
	rules := slices.Clone(u.faults)
	for w := range u.partitions {
		rules = append(rules, w.cut(), way{w.to, w.from}.cut())
	}
	for _, w := range u.mutes {
		rules = append(rules, w.cut())
	}

	slices.Sort(rules) // for a deterministic script
	var b strings.Builder
	b.WriteString("table bridge lab\ndelete table bridge lab\n")
	if len(rules) == 0 {
		return b.String()
	}

	b.WriteString("table bridge lab {\n\tchain forward {\n\t\ttype filter hook forward priority 0;\n")
	for _, r := range rules {
		b.WriteString("\t\t" + r + "\n")
	}

	b.WriteString("\t}\n}\n")
	return b.String()
}
