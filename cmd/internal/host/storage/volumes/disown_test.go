package volumes

import (
	"os"
	"slices"
	"testing"

	mobyvolume "github.com/moby/moby/api/types/volume"
)

// Also a directory that has replaced a lost one, and has an identity of its own on the disk, is other data afterwards.
func TestDisown(t *testing.T) {
	v := open(t, t.TempDir())
	for _, name := range []string{"kept", "recreated"} {
		_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: name})
		must(t, err)
	}
	must(t, os.Remove(v.Storage.Path("recreated")))
	v = restart(t, v)

	before := v.Inventory.Instances()
	must(t, v.Disown())
	after := v.Inventory.Instances()
	for i, c := range after {
		if c.ID == before[i].ID {
			t.Errorf("volume %s keeps its identity", c.Name)
		}
	}
	if later := restart(t, v).Inventory.Instances(); len(later) != 2 || !slices.Equal(later, after) {
		t.Errorf("%v becomes %v at a restart", after, later)
	}
}
