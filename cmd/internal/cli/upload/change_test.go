package upload

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/testing/seeds"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func walkOf(root string) Walk {
	return func(visit func(string, *tar.Header) error) error {
		return filepath.Walk(root, func(localPath string, info fs.FileInfo, _ error) error {
			link, _ := os.Readlink(localPath)
			h, err := tar.FileInfoHeader(info, link)
			if err != nil {
				return err
			}
			h.Name, _ = filepath.Rel(root, localPath)
			return visit(localPath, h)
		})
	}
}

func isEnvFile(name string) bool { return name == ".env" }

// contents returns the mode and the content of each file.
func contents(t *testing.T, root string) map[string]string {
	all := map[string]string{}
	must(t, walkOf(root)(func(localPath string, h *tar.Header) error {
		var text []byte
		if h.Typeflag == tar.TypeReg {
			text, _ = os.ReadFile(localPath)
		}
		all[h.Name] = fmt.Sprintf("%c %o %s%s", h.Typeflag, h.Mode, h.Linkname, text)
		return nil
	}))
	return all
}

// image is a directory to which the layers are applied.
type image struct {
	dir     string
	listing Listing
}

func (img *image) upload(t *testing.T, root string) *Change {
	t.Helper()
	change, err := Compare(img.listing, walkOf(root), isEnvFile)
	must(t, err)
	if change.IsEmpty() {
		return change
	}

	var layer bytes.Buffer
	must(t, change.WriteLayer(&layer))
	plain, err := gzip.NewReader(&layer)
	must(t, err)
	img.apply(t, tar.NewReader(plain))

	stored, err := os.ReadFile(filepath.Join(img.dir, api.UploadListing))
	must(t, err)
	img.listing, err = ReadListing(bytes.NewReader(stored))
	must(t, err)
	return change
}

// apply follows OCI's rules for layers, and insists on each entry's directory, as an overlay's upper layer does.
func (img *image) apply(t *testing.T, layer *tar.Reader) {
	dirs := map[string]bool{".": true}
	for h, err := layer.Next(); !errors.Is(err, io.EOF); h, err = layer.Next() {
		must(t, err)
		if !dirs[filepath.Dir(h.Name)] {
			t.Fatalf("the layer lacks the directory of %q", h.Name)
		}
		dirs[h.Name] = h.Typeflag == tar.TypeDir

		name, isWhiteout := strings.CutPrefix(filepath.Base(h.Name), ".wh.")
		at := filepath.Join(img.dir, filepath.Dir(h.Name), name)
		if before, err := os.Lstat(at); err == nil && !(before.IsDir() && dirs[h.Name]) {
			must(t, os.RemoveAll(at))
		}

		switch text, _ := io.ReadAll(layer); {
		case isWhiteout:
		case h.Typeflag == tar.TypeSymlink:
			must(t, os.Symlink(h.Linkname, at))
		case h.Typeflag == tar.TypeDir:
			must(t, errors.Join(os.MkdirAll(at, 0o700), os.Chmod(at, fs.FileMode(h.Mode))))
		default:
			must(t, errors.Join(os.WriteFile(at, text, 0o600), os.Chmod(at, fs.FileMode(h.Mode))))
		}
	}
}

func TestLayersFollowRandomEdits(t *testing.T) {
	for _, seed := range seeds.Range(t, 4) {
		r := rand.New(rand.NewPCG(seed, 0))
		root, img := t.TempDir(), &image{dir: t.TempDir()}
		for step := range 60 {
			names := []string{"a", "b", "a/b", "a/\xff", "a/b/c"}
			at := filepath.Join(root, names[r.IntN(len(names))])
			edits := []func() error{
				func() error { return os.WriteFile(at, []byte(strings.Repeat(fmt.Sprint(step%10), r.IntN(3))), 0o644) },
				func() error { return os.MkdirAll(at, 0o750) },
				func() error { return os.Symlink("missing/target", at) },
				func() error { return os.Chmod(at, 0o700) },
				func() error { return os.RemoveAll(at) },
			}
			for range 3 {
				_ = edits[r.IntN(len(edits))]() // not every edit fits what is there
			}

			img.upload(t, root)
			if got, want := contents(t, filepath.Join(img.dir, api.UploadFiles)), contents(t, root); !maps.Equal(got, want) {
				t.Fatalf("seed %d, step %d: the image has %q, want %q", seed, step, got, want)
			}
			if !img.upload(t, root).IsEmpty() || img.listing.Layers > maxLayers {
				t.Fatalf("seed %d, step %d: there is more to send, or %d layers are too many", seed, step, img.listing.Layers)
			}
		}
	}
}

func TestOnlyChangesAreSent(t *testing.T) {
	root, img := t.TempDir(), &image{dir: t.TempDir()}
	write := func(name string, text byte, size int) {
		must(t, os.WriteFile(filepath.Join(root, name), bytes.Repeat([]byte{text}, size), 0o644))
	}
	write("song", 0, 1000)
	write("page", 0, 5)
	img.upload(t, root)

	must(t, os.Chtimes(filepath.Join(root, "song"), time.Time{}, time.Unix(1, 0)))
	if !img.upload(t, root).IsEmpty() {
		t.Error("another checkout's times are a change")
	}
	write("page", 1, 5)
	if change := img.upload(t, root); change.Bytes != 5 || change.Flatten {
		t.Errorf("an edit of the page sends %d bytes, and flattens: %t", change.Bytes, change.Flatten)
	}

	var flattens []bool
	for text := range byte(3) {
		write("song", text+1, 1000)
		flattens = append(flattens, img.upload(t, root).Flatten)
	}
	if fmt.Sprint(flattens) != "[false true false]" {
		t.Errorf("as outdated songs pile up, the uploads flatten: %v", flattens)
	}
}

func TestEditDuringTheUploadFailsIt(t *testing.T) {
	root := t.TempDir()
	must(t, os.WriteFile(root+"/page", []byte("1"), 0o644))
	change, err := Compare(Listing{}, walkOf(root), isEnvFile)
	must(t, err)

	must(t, os.WriteFile(root+"/page", []byte("2"), 0o644))
	if err := change.WriteLayer(io.Discard); err == nil || !strings.Contains(err.Error(), "has changed meanwhile") {
		t.Errorf("got %v", err)
	}
}

func TestEditWithTheSameSizeAndTimeIsSent(t *testing.T) {
	root, img := t.TempDir(), &image{dir: t.TempDir()}
	for text := range byte(2) {
		must(t, os.WriteFile(root+"/bundle", bytes.Repeat([]byte{text}, 1<<20), 0o644))
		must(t, os.Chtimes(root+"/bundle", time.Time{}, time.Unix(1, 0)))
		if img.upload(t, root).IsEmpty() {
			t.Errorf("version %d is not sent", text)
		}
	}
}

func TestOutdatedSensitiveFileFlattens(t *testing.T) {
	root, img := t.TempDir(), &image{dir: t.TempDir()}
	must(t, os.WriteFile(root+"/song", make([]byte, 1000), 0o644))
	must(t, os.Mkdir(root+"/app", 0o755))

	var flattens []bool
	for _, edit := range []func() error{
		func() error { return os.WriteFile(root+"/app/.env", []byte("1"), 0o644) },
		func() error { return os.WriteFile(root+"/app/page", []byte("1"), 0o644) },
		func() error { return os.WriteFile(root+"/app/.env", []byte("2"), 0o644) },
		func() error { return os.RemoveAll(root + "/app") },
	} {
		must(t, edit())
		flattens = append(flattens, img.upload(t, root).Flatten)
	}
	if fmt.Sprint(flattens) != "[false false true true]" {
		t.Errorf("the uploads flatten: %v", flattens)
	}
}
