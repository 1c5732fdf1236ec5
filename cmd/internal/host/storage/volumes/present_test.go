package volumes

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"

	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/need"
)

// withDevice returns a host whose volume data is a bind of a new directory, and its identity.
func withDevice(t *testing.T, dir string) (v *Volumes, id string) {
	t.Helper()
	need.Root(t)

	v = open(t, t.TempDir())
	must(t, os.Mkdir(dir, 0o700))
	createWith(t, v, "data", "none", dir, "bind")
	return v, v.Inventory.Instances()[0].ID
}

// runOn runs a replica that is bound to an identity, or without one a plain container.
func runOn(v *Volumes, id string) error {
	s := writer("c", "data", nil)
	defer v.Mounter.Unmount(s)
	return errors.Join(admit(v, s, volume.MountRequirements{Identities: map[string]string{"data": id}}),
		v.Mounter.Mount(s))
}

func TestDeviceOfAnEarlierRelease(t *testing.T) {
	dir := need.DiskDir(t) + "/mnt"
	v, id := withDevice(t, dir)
	must(t, v.table.amend(v.table.find("data"), func(r *volume.Volume) { r.Unused = false }))

	v = restart(t, v)
	must(t, runOn(v, ""))
	if c, _ := v.Inventory.Instance("data"); !c.Unmounted {
		t.Errorf("without its disk: %+v", c)
	}
	wantConflict(t, "without its disk", runOn(v, id))

	save(t, dir+"/rows", "1")
	v = restart(t, v)
	// Sweep does not wait for a slow disk
	if e := v.table.find("data"); e.lookout.last.Load() != nil && e.record().Inherited() {
		t.Error("a device with files has no mark")
	}
	must(t, runOn(v, id))
}

func TestDeviceThatIsMadeAgain(t *testing.T) {
	dir := need.DiskDir(t) + "/data"
	v, id := withDevice(t, dir)
	must(t, runOn(v, id), os.Remove(dir), os.Mkdir(dir, 0o700))

	wantConflict(t, "a replica", runOn(v, id))
	must(t, runOn(v, ""))
	if runOn(v, id) == nil {
		t.Error("after a plain container, the replica takes it for its data")
	}
}

func TestDeviceInMemory(t *testing.T) {
	parent, err := os.MkdirTemp("/dev/shm", "") // it must be a tmpfs
	must(t, err)
	defer os.RemoveAll(parent)

	dir := parent + "/data"
	v, id := withDevice(t, dir)
	must(t, runOn(v, id), os.Remove(dir), os.Mkdir(dir, 0o700), runOn(v, id))
}

func TestAHungDiskHoldsUpNoReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, thaw := open(t, t.TempDir()), make(chan struct{})
		defer close(thaw)

		e := newEntry(volume.Volume{Name: "data", Mark: "m"})
		v.table.byName[e.Name] = e
		<-e.lookout.look(func() sight { return sight{substitute: "last"} })
		e.lookout.look(func() sight { <-thaw; return sight{} })

		for range 2 {
			if c := v.Inventory.Instances()[0]; c.ID != "last" || c.Unmounted {
				t.Errorf("%+v", c)
			}
		}
	})
}
