package lab

import (
	"fmt"
	"strings"
)

// CountedPackets returns the value of the first counter in one of the host's nftables inet tables.
func (h *Host) CountedPackets(table string) int {
	h.lab.tb.Helper()

	_, counter, _ := strings.Cut(h.MustRun("nft", "list", "table", "inet", table), "counter packets ")
	var packets int
	if _, err := fmt.Sscan(counter, &packets); err != nil {
		h.lab.tb.Fatalf("read the counter of table %s on %s: %v", table, h.name, err)
	}
	return packets
}
