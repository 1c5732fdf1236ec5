package archive

import (
	"archive/tar"
	"encoding/hex"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
)

// The records are as GNU tar 1.34 and bsdtar 3.6 write them.
func TestForeignAttributes(t *testing.T) {
	const (
		access, inherited = "system.posix_acl_access", "system.posix_acl_default"
		// user::rwx user:0:r-- user:1234:rw- group::r-- group:77:r-x mask::rwx other::---
		acl = "02000000" + "01000700ffffffff" + "0200040000000000" + "02000600d2040000" + "04000400ffffffff" + "080005004d000000" +
			"10000700ffffffff" + "20000000ffffffff"
		gnu = "user::rwx\nuser:root:r--\nuser:1234:rw-\ngroup::r--\ngroup:77:r-x\nmask::rwx\nother::---\n"
		bsd = "user::rwx,group::r--,other::---,user:alice:rw-:1234,user:root:r--:0,group:77:r-x,mask::rwx"
	)
	binary, _ := hex.DecodeString(acl)
	stranger := strings.Replace(gnu, "1234", "no-such-user", 1)

	for _, c := range []struct {
		name        string
		records     map[string]string
		xattr, want string // without xattr, the archive is refused
	}{
		{"GNU tar", map[string]string{"SCHILY.acl.access": gnu, "SCHILY.acl.default": ""}, access, acl},
		{"bsdtar", map[string]string{"SCHILY.acl.access": bsd}, access, acl},
		{"default", map[string]string{"SCHILY.acl.default": gnu}, inherited, acl},
		{"only the mode", map[string]string{"SCHILY.acl.access": "user::rwx\ngroup::r--\nother::---\n"}, access, ""},
		{"numbers win", map[string]string{"SCHILY.acl.access": stranger, xattrPrefix + access: string(binary)}, access, acl},
		{"bsdtar's attributes", map[string]string{"LIBARCHIVE.xattr.user.a%20b": "AP8"}, "user.a b", "00ff"},
		{"unknown user", map[string]string{"SCHILY.acl.access": stranger}, "", ""},
		{"junk", map[string]string{"SCHILY.acl.access": "user:rwx"}, "", ""},
	} {
		w := newWorld(t)
		in := archive(t, tar.Header{Name: "d", Typeflag: tar.TypeDir, Mode: 0o740, PAXRecords: c.records})
		err := w.root.Unpack(t.Context(), in, "/", UnpackOptions{Exact: true})
		if c.xattr == "" {
			if !errdefs.IsInvalidArgument(err) {
				t.Errorf("%s: %v", c.name, err)
			}
			continue
		}

		d, failed := describe(filepath.Join(w.dir, "d"))
		if got := hex.EncodeToString([]byte(d.xattrs[c.xattr])); err != nil || failed != nil || got != c.want {
			t.Errorf("%s: got %s, want %s: %v, %v", c.name, got, c.want, err, failed)
		}
	}
}

func TestDistantTimes(t *testing.T) {
	for _, year := range []int{1902, 1969, 2037} {
		w, want := newWorld(t), time.Date(year, 7, 20, 20, 17, 40, 5, time.UTC)
		in := archive(t, tar.Header{Name: "f", Typeflag: tar.TypeReg, ModTime: want, Format: tar.FormatPAX})
		if err := w.root.Unpack(t.Context(), in, "/", UnpackOptions{Exact: true}); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(filepath.Join(w.dir, "f")); err != nil || !st.ModTime().Equal(want) {
			t.Errorf("%v became %v, %v", want, st, err)
		}
	}
}

// FuzzParseACL takes any text: what is accepted has only tags and rights that the kernel knows, in its order.
func FuzzParseACL(f *testing.F) {
	f.Add("user::rw-\nuser:app:r-x\t#effective:r--\ngroup::r--\nmask::r--\nother::---\n")
	f.Add("other::---,group:staff:rw-:50,user:70:r--,user::rwx")
	f.Add("mask:7:r--")

	f.Fuzz(func(t *testing.T, text string) {
		acl, err := parseACL(text, &tar.Header{Uname: "app", Uid: 1000})
		if err != nil {
			return
		}

		var last uint16
		for _, e := range acl {
			if bits.OnesCount16(e.Tag) != 1 || e.Tag > aclOther || e.Tag < last || e.Rights > 7 {
				t.Fatalf("%q gives %+v", text, acl)
			}
			if named := e.Tag == 2*aclUser || e.Tag == 2*aclGroup; !named && e.ID != math.MaxUint32 {
				t.Fatalf("%q gives an ID to %+v, which names nobody", text, e)
			}
			last = e.Tag
		}
	})
}
