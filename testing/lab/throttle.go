package lab

import (
	"os"
	"path/filepath"
	"strconv"
)

// Throttle gives the host's processes together that share of one processor, in each tenth of a second.
func (h *Host) Throttle(percent int) {
	h.lab.tb.Helper()

	for _, hierarchy := range h.lab.cg {
		file := "cpu.cfs_quota_us"
		if hierarchy.V2 {
			file = "cpu.max"
		}

		if os.WriteFile(filepath.Join(hierarchy.Mount, h.cgroup(), file), []byte(strconv.Itoa(percent*1000)), 0) == nil {
			return
		}
	}
	h.lab.tb.Fatalf("no cgroup of this machine limits processor time")
}
