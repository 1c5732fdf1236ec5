package sysinfo

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/diskspace"
)

func TestDescribeFull(t *testing.T) {
	for name, c := range map[string]struct {
		st   unix.Statfs_t
		want string
	}{
		"room":                  {unix.Statfs_t{Blocks: 1 << 20, Bavail: 1 << 10, Files: 1e6, Ffree: 1e3}, ""},
		"no bytes":              {unix.Statfs_t{Blocks: 1 << 20, Bavail: 1, Files: 1e6, Ffree: 1e3}, "/var/lib/x is full (4KiB of 4GiB are free)"},
		"no files":              {unix.Statfs_t{Blocks: 1 << 20, Bavail: 1 << 10, Files: 1e6, Ffree: 3}, "holds 999997 files and has room for 3 more"},
		"files are not counted": {unix.Statfs_t{Blocks: 1 << 20, Bavail: 1 << 10}, ""},
	} {
		c.st.Bsize = 4096
		disk := diskspace.FileSystem(func() (unix.Statfs_t, error) { return c.st, nil })
		if got := describeFull("/var/lib/x", disk.Usage()); (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
