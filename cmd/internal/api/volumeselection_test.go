package api

import (
	"testing"

	"github.com/moby/moby/api/types/volume"
)

func TestRemovalSparesAPathsVolumeWithoutAManifest(t *testing.T) {
	selection := VolumeSelection{Stack: "shop", Labelled: true, Declared: []string{"shop_facade"}}
	own := map[string]string{LabelStack: "shop"}
	for name, c := range map[string]struct {
		volume volume.Volume
		stays  bool
	}{
		"it has started empty": {volume.Volume{Name: "shop_data-3a6eb0", Labels: own}, true},
		"it was imported":      {volume.Volume{Name: "shop_data-3a6eb0"}, true},
		"a named volume":       {volume.Volume{Name: "shop_data", Labels: own}, false},
		"a declared lookalike": {volume.Volume{Name: "shop_facade", Labels: own}, false},
	} {
		if why := selection.WhyItStays(c.volume); !selection.Covers(c.volume) || (why != "") != c.stays {
			t.Errorf("%s: covered: %v, and stays because %q", name, selection.Covers(c.volume), why)
		}
	}
}
