package volumes

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/moby/sys/atomicwriter"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/runtime/container"
)

// Earlier releases did not look for second servers. Containers that ran side by side then have no label of consent, and must still
// start after the next reboot. So the first daemon that looks for second servers records the mounts that it finds in use.

// legacyFile is beside the directory of the volumes.
const legacyFile = "legacy-mounts.json"

// legacyMount is a writable mount that was in use at the upgrade.
type legacyMount struct {
	Owner  string `json:"owner"` // see writers.Identity
	Source string `json:"source"`
	Target string `json:"target"`
}

func legacyMountOf(s *container.Spec, m container.Mount) legacyMount {
	return legacyMount{Owner: writers.Identity(s), Source: cmp.Or(m.Name, m.Source), Target: m.Target}
}

// loadLegacyMounts reads the record, or makes it if there is none.
func (rs *Runs) loadLegacyMounts(containers []state.Container) {
	file := filepath.Join(filepath.Dir(rs.dir), legacyFile)

	var mounts []legacyMount
	text, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(text, &mounts) != nil {
		mounts = mountsInUse(containers)
		text, _ = json.Marshal(mounts)
		if err := atomicwriter.WriteFile(file, text, 0o600); err != nil { // a daemon must start on a full disk
			rs.log.Warn("cannot record the mounts in use", "err", err)
		}
	}

	for _, m := range mounts {
		rs.legacy[m] = true
	}
}

func mountsInUse(containers []state.Container) []legacyMount {
	mounts := []legacyMount{}
	for _, c := range containers {
		if !c.Status.Active() && !c.Status.Interrupted {
			continue
		}
		for _, m := range writable(&c.Spec) {
			mounts = append(mounts, legacyMountOf(&c.Spec, m))
		}
	}
	return mounts
}
