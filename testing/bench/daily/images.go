package daily

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/registry"
)

// imagesPart times the commands on one image among many, and on many images.
func imagesPart() Part {
	return Part{Name: "images", Usual: 20, Unit: "images", Interfaces: AllInterfaces(), Run: timeImages}
}

func timeImages(s *Session) {
	const faster = 0.7
	base := s.layer("base", 200, 10_000)
	var all []bake.Image
	var names []string
	for i := range s.Size {
		name := fmt.Sprintf("app%d:%x", i, s.Rand.Uint64()%0xffff)
		names = append(names, name)
		all = append(all, newImage(name, base, s.layer("app", 10, 10_000)))
	}
	s.saveImages("all.tar", all...)

	s.WantLines(s.Time(Row{"`load` of all images", faster}, "load", "-q", "-i", "all.tar"), s.Size)
	s.WantLines(s.Repeat(Row{"`images`", asFast}, "images", "-q"), 1+s.Size)
	s.Repeat(Row{"`image inspect` of one", faster}, "image", "inspect", names[0])
	s.WantLines(s.Repeat(Row{"`image inspect` of all", faster}, append([]string{"image", "inspect", "-f", "{{.Id}}"}, names...)...), s.Size)
	s.Repeat(Row{"`system df` with images", asFast}, "system", "df")
	for i := range repeats {
		s.Time(Row{"`tag`", asFast}, "tag", "busybox", fmt.Sprint("busybox:v", i))
		s.Time(Row{"`create`", asFast}, "create", "busybox", "true")
	}

	half := s.Size / 2
	s.Time(Row{"`rmi` of half the images", faster}, append([]string{"rmi"}, names[:half]...)...)
	s.WantLines(s.Run("images", "-q", "app*"), s.Size-half)
	s.Time(Row{"`image prune -a` of the rest", faster}, "image", "prune", "-af")
	s.WantLines(s.Run("images", "-q", "app*"), 0)
}

// imageBytesPart times the commands that move an image of large files.
func imageBytesPart() Part {
	return Part{Name: "image-bytes", Usual: 20, Unit: "MB", Interfaces: AllInterfaces(), Run: func(s *Session) {
		timeTransfers(s, "large files", s.layer("lib", s.Size/2, 1_000_000), s.layer("app", s.Size/2, 1_000_000))
	}}
}

// imageFilesPart does the same with small files. Their cost is the engine's, whichever way the command takes.
func imageFilesPart() Part {
	return Part{Name: "image-files", Usual: 5000, Unit: "files", Interfaces: []Interface{CLI}, Run: func(s *Session) {
		timeTransfers(s, "small files", s.layer("app", s.Size, 1000))
	}}
}

// imageLayersPart does the same with many layers.
func imageLayersPart() Part {
	return Part{Name: "image-layers", Usual: 5, Unit: "layers", Interfaces: []Interface{CLI}, Run: func(s *Session) {
		var layers [][]byte
		for i := range s.Size {
			layers = append(layers, s.layer(fmt.Sprint("step", i), 10, 10_000))
		}
		timeTransfers(s, "layers", layers...)
	}}
}

// timeTransfers times all the ways in which an image enters and leaves a host.
func timeTransfers(s *Session, kind string, layers ...[]byte) {
	row := func(title string) Row { return Row{title + ", " + kind, asFast} }

	source, empty := s.startRegistry("source"), s.startRegistry("empty")
	name, pushed := source.Addr+"/app:1", empty.Addr+"/app:1"
	img := newImage(name, layers...)
	blobs, err := img.Blobs()
	s.Check(err)
	s.Check(source.Push(context.Background(), "app", "1", blobs))
	s.saveImages("app.tar", img)

	// These go first. After the other commands Docker 26 keeps the layers of a removed image, and so would neither delete nor unpack any.
	s.Time(row("`load`"), "load", "-q", "-i", "app.tar")
	s.WantLines(s.Run("images", "-q", name), 1)
	syscall.Sync()
	s.Time(row("`rmi`"), "rmi", name)
	syscall.Sync()

	s.Time(row("`pull`"), "pull", "-q", name)
	if out := s.Repeat(row("`pull` of a present image"), "pull", name); !strings.Contains(out, "up to date") {
		s.Fatalf("the image was pulled again:\n%s", out)
	}

	s.Run("tag", name, pushed)
	s.Time(row("`push`"), "push", "-q", pushed)
	s.Run("rmi", pushed)

	content := int64(len(slices.Concat(layers...)))
	s.TimeShell(row("`save`"), `"$CLI" save `+name+" >saved.tar")
	s.removeOutput("saved.tar", content/8) // its layers may be compressed

	s.Run("create", "--name", "app", name)
	s.TimeShell(row("`export`"), `"$CLI" export app >exported.tar`)
	s.removeOutput("exported.tar", content*9/10)
	s.Run("rm", "app")
}

// layer returns a layer with files of this size below dir.
func (s *Session) layer(dir string, files, size int) []byte {
	entries := []bake.File{{Path: dir + "/", Mode: 0o755}}
	for i := range files {
		sub := fmt.Sprintf("%s/dir%d/", dir, i/filesPerDir)
		if i%filesPerDir == 0 {
			entries = append(entries, bake.File{Path: sub, Mode: 0o755})
		}
		entries = append(entries, bake.File{Path: fmt.Sprint(sub, "file", i), Mode: 0o644, Body: s.Data(size)})
	}

	layer, err := bake.Layer(entries)
	s.Check(err)
	return layer
}

func newImage(name string, layers ...[]byte) bake.Image {
	return bake.Image{Names: []string{name}, Arch: runtime.GOARCH, Config: ocispec.ImageConfig{Cmd: []string{"/none"}}, Layers: layers}
}

// saveImages writes an archive for load, and flushes the disk.
func (s *Session) saveImages(name string, images ...bake.Image) {
	f, err := os.Create(s.Path(name))
	s.Check(err)
	s.Check(bake.Save(f, images...))
	s.Check(f.Close())
	syscall.Sync()
}

// removeOutput removes a file that a command has written, and ends the session if it had fewer bytes than this.
func (s *Session) removeOutput(name string, least int64) {
	info, err := os.Stat(s.Path(name))
	s.Check(err)
	if info.Size() < least {
		s.Fatalf("%s has %d bytes, want at least %d", name, info.Size(), least)
	}
	s.Check(os.Remove(s.Path(name)))
}

// startRegistry starts a registry on a machine of its own, and has the hosts trust it.
func (s *Session) startRegistry(name string) *registry.Registry {
	machine := s.Lab.Client(name)
	opts := registry.Options{Listen: machine.Addr().String() + ":5000", TLS: true, Dial: s.Hosts[0].Dial}
	reg, err := registry.Prepare(context.Background(), machine.Dir(), opts)
	s.Check(err)
	machine.Start(reg.Args()...)
	s.Check(reg.Await(nil))

	for _, h := range s.Hosts {
		s.WriteFile(filepath.Join(h.Path("/etc/docker/certs.d"), reg.Addr, "ca.crt"), string(reg.CA))
	}
	return reg
}
