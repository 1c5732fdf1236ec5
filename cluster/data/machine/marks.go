// Package machine tells the machine that a host runs on from its disk, which can be copied to another. Package clones acts on that.
package machine

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// maxCards keeps an Inquiry small enough for a handshake.
const maxCards = 16

// Marks are what a machine has that is not on its disk. Either may be missing.
type Marks struct {
	Board string   `json:"board,omitempty"` // the product UUID
	Cards []string `json:"cards,omitempty"` // the network cards' own MAC addresses
}

// Differ reports whether two sets of marks are of different machines. Neither mark suffices alone: cheap boards share one UUID,
// and some hypervisors keep the MAC addresses of a clone. A card more or less makes no other machine.
func (m Marks) Differ(o Marks) bool {
	shared := slices.ContainsFunc(m.Cards, func(card string) bool { return slices.Contains(o.Cards, card) })

	return m.Board != "" && o.Board != "" && m.Board != o.Board || len(m.Cards) > 0 && len(o.Cards) > 0 && !shared
}

// Read returns the marks that sys, the file system at /sys, shows.
func Read(sys fs.FS) Marks {
	text := func(name ...string) string {
		b, _ := fs.ReadFile(sys, path.Join(name...)) // what cannot be read is no mark
		return strings.ToLower(strings.TrimSpace(string(b)))
	}

	const links, permanent = "class/net", "0" // any other address is random, or comes from a file on the disk
	m := Marks{Board: text("class/dmi/id/product_uuid")}
	entries, _ := fs.ReadDir(sys, links)
	for _, e := range entries {
		_, err := fs.Stat(sys, path.Join(links, e.Name(), "device"))
		if mac := text(links, e.Name(), "address"); err == nil && mac != "" && text(links, e.Name(), "addr_assign_type") == permanent {
			m.Cards = append(m.Cards, mac)
		}
	}

	slices.Sort(m.Cards)
	m.Cards = m.Cards[:min(len(m.Cards), maxCards)]
	return m
}
