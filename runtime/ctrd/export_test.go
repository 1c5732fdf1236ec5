package ctrd

import (
	"archive/tar"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestExportMountsNoUpperDirectory(t *testing.T) {
	r := newHost(t).start(t)
	id, _ := changedContainer(t, r, busybox(t, r), "rm bin/cat; seq 1000000 >bin/a")

	in, out := io.Pipe()
	defer in.Close()
	go func() { out.CloseWithError(r.Export(t.Context(), id, out)) }()

	var names []string
	for archive := tar.NewReader(in); ; {
		entry, err := archive.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, entry.Name)

		if entry.Name == "bin/a" {
			mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(r.cfg.Root))
			if err != nil || len(mounts) != 1 || strings.Contains(mounts[0].VFSOptions, "upperdir=") {
				t.Errorf("%d mounts, or a writable one: %v", len(mounts), err)
			}
		}
	}
	_, _ = io.Copy(io.Discard, in) // until the export has returned

	if !slices.Contains(names, "bin/a") || slices.Contains(names, "bin/cat") {
		t.Errorf("exported %q", names)
	}
}
