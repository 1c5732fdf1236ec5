package repair

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver/firewall"
)

// drift counts repairs by kind, and lists other programs' rules that block containers.
type drift struct {
	mu       sync.Mutex
	repaired map[string]int
	last     time.Time // of the last repair
	found    string    // the fault that the last repair fixed
	blocks   []firewall.Block
}

// Kinds returns the kinds of repairs: the nftables table, links, and the overlays' FDB and neighbour entries.
func Kinds() []string { return []string{"nft", "link", "fdb", "neighbour"} }

func (d *drift) add(kind string, n int, found string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last, d.found = time.Now(), found
	if d.repaired == nil {
		d.repaired = map[string]int{}
	}
	d.repaired[kind] += n
}

func (d *drift) counts() map[string]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.repaired)
}

// block replaces the list of blocking rules, and returns the new ones.
func (d *drift) block(now []firewall.Block) (fresh []firewall.Block) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range now {
		if !slices.Contains(d.blocks, b) {
			fresh = append(fresh, b)
		}
	}
	d.blocks = now
	return fresh
}

// summary describes the repairs by kind and the latest repair, or returns "" if there were none.
func (d *drift) summary() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var parts []string
	for _, kind := range Kinds() {
		if n := d.repaired[kind]; n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", kind, n))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return fmt.Sprintf("something else on this host has changed what minictl made in the kernel; "+
		"repaired since the daemon began: %s; last at %s: %s",
		strings.Join(parts, ", "), d.last.Format(time.RFC3339), d.found)
}

// warnings returns the lines for docker info.
func (d *drift) warnings() (out []api.HostWarning) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range d.blocks {
		out = append(out, api.HostWarning{Text: "WARNING: " + b.String(), Cure: b.Help()})
	}
	return out
}
