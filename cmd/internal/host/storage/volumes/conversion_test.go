package volumes

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/loopfs"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/disk"
)

func openOnExt4(t *testing.T, size string) *Volumes {
	t.Helper()
	v := open(t, disk.Ext4(t, size))
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: "data"})
	must(t, err)
	return v
}

func TestHostThatCannotHaveReflinks(t *testing.T) {
	v := openOnExt4(t, "64M")
	if _, err := v.Arrivals.Convert("t1", "data", true); !errors.Is(err, diskspace.ErrFull) {
		t.Errorf("on a small disk: %v", err)
	}
	t.Setenv("PATH", "")
	if _, err := v.Arrivals.Convert("t2", "data", true); !errors.Is(err, loopfs.ErrNoMkfs) {
		t.Errorf("without mkfs: %v", err)
	}

	arrival, err := v.Arrivals.Revert("t3", []volume.Volume{{Name: "restored", Reflinks: true}}, 10, nil)
	must(t, err)
	must(t, errors.Join(arrival.Commit(), arrival.Close(), os.WriteFile(v.Storage.Path("restored")+"/row", nil, 0o600)))
	if left := v.Storage.local.FileSystems(); len(left) > 0 || v.table.find("restored").record().Reflinks {
		t.Errorf("file systems are recorded or left: %v", left)
	}
}

func TestConversionKeepsTheRecord(t *testing.T) {
	v := openOnExt4(t, "5G")
	abandoned, err := v.Arrivals.Convert("t1", "data", true)
	must(t, err)
	must(t, abandoned.Close())
	if left := v.Storage.local.FileSystems(); len(left) > 0 {
		t.Fatalf("an abandoned conversion leaves %v", left)
	}

	conversion, err := v.Arrivals.Convert("t2", "data", true)
	must(t, err)
	reading, err := v.Readings.Read("data")
	must(t, err)
	_, err = reading.AdvanceHistory(LatestSnapshot{}, false)
	must(t, err)
	reading.Close()
	want := v.Inventory.Instances()[0]

	conversion.Vacate()
	must(t, errors.Join(conversion.Finish(t.Context()), conversion.Close()))
	archive := shell(t, t.TempDir(), "touch row; tar -c .", nil)
	must(t, v.Commands.VolumeImport(t.Context(), "data", nil, bytes.NewReader(archive)))

	if got := v.Inventory.Instances()[0]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if _, err := os.Stat(v.Storage.Path("data") + "/row"); err != nil || !mirror.HasReflinks(v.Storage.Path("data")) {
		t.Errorf("after an import, the data or the reflinks are missing: %v", err)
	}
}

func TestRestoreOverDamagedFileSystem(t *testing.T) {
	v := openOnExt4(t, "5G")
	conversion, err := v.Arrivals.Convert("t1", "data", true)
	must(t, err)
	conversion.Vacate()
	own := v.Storage.local.FileSystem("data")
	must(t, errors.Join(conversion.Finish(t.Context()), conversion.Close(), own.Unmount(), os.Truncate(own.File, 0)))

	records := []volume.Volume{{Name: "data"}}
	_, err = v.Arrivals.Revert("t2", records, 10, nil)
	wantConflict(t, "over a file that may hold data", err)
	_, advice, _ := strings.Cut(err.Error(), "\n")
	shell(t, t.TempDir(), advice, nil)

	arrival, err := v.Arrivals.Revert("t3", records, 10, nil)
	must(t, err)
	must(t, errors.Join(arrival.Commit(), arrival.Close()))
	if !own.IsMounted() {
		t.Error("the restored volume has no file system")
	}
}
