package foldersync

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
)

// Folder is a folder of the client.
type Folder struct {
	Dir  string
	Open func(path string) (io.ReadCloser, error) // path is in Dir
	Mode func(fs.FileMode) fs.FileMode            // returns the mode that the build gets; may be nil
}

func (d Folder) modeFor(actual fs.FileMode) fs.FileMode {
	if d.Mode == nil {
		return actual
	}
	return d.Mode(actual)
}

// Folders offers folders to a build, by the names that it has for them. It implements session.Attachable.
type Folders map[string]Folder

// Register implements session.Attachable.
func (f Folders) Register(server *grpc.Server) {
	handler := func(_ any, stream grpc.ServerStream) error {
		return f.serve(stream.Context(), &byteStream{messages: stream}, time.Now)
	}
	server.RegisterService(&grpc.ServiceDesc{ServiceName: serviceName, Streams: []grpc.StreamDesc{streamDesc(handler)}}, nil)
}

func (f Folders) serve(ctx context.Context, builder io.ReadWriter, now func() time.Time) error {
	var req request
	if err := gob.NewDecoder(builder).Decode(&req); err != nil {
		return err
	}
	folder, isOffered := f[req.Folder]
	if !isOffered {
		return fmt.Errorf("the build has no folder %q", req.Folder)
	}

	files, err := folder.list(ctx, req.Filter, now)
	if err != nil {
		return err
	}
	files, outdated := compare(files, req.Have)

	out := bufio.NewWriterSize(builder, messageSize)
	s := sender{Folder: folder, out: gob.NewEncoder(out), chunk: make([]byte, chunkSize)}
	if err := s.out.Encode(summary{Outdated: outdated, HasNew: len(files) > 0}); err != nil {
		return err
	}
	for _, file := range files {
		if err := s.send(file); err != nil {
			return err
		}
	}
	return errors.Join(s.out.Encode(entry{}), out.Flush())
}

// compare returns the files that the builder lacks with their parent folders, and those of its fingerprints that no file has.
func compare(files []File, have []Fingerprint) (lacking []File, outdated []Fingerprint) {
	unmatched := make(map[Fingerprint]bool, len(have))
	for _, fingerprint := range have {
		unmatched[fingerprint] = true
	}

	isParent := map[string]bool{}
	for _, file := range slices.Backward(files) {
		if !unmatched[file.Fingerprint] || isParent[file.Path] {
			lacking = append(lacking, file)
			isParent[filepath.Dir(file.Path)] = true
		}
		delete(unmatched, file.Fingerprint)
	}
	slices.Reverse(lacking)
	return lacking, slices.Collect(maps.Keys(unmatched))
}

type sender struct {
	Folder
	out   *gob.Encoder
	chunk []byte
}

// send leaves out a file that is gone, as a later walk would.
func (s sender) send(file File) error {
	stat, err := file.Stat(s.Dir)
	var content io.ReadCloser
	if err == nil && hasContent(stat) {
		content, err = s.Open(file.Path)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: make it readable, or add it to .dockerignore", err)
	case err != nil:
		return err
	case content != nil:
		defer content.Close()
	}

	stat.Path, stat.Linkname = filepath.ToSlash(stat.Path), filepath.ToSlash(stat.Linkname)
	stat.Mode = uint32(s.modeFor(fs.FileMode(stat.Mode)))
	if err := s.out.Encode(entry{Stat: stat, Fingerprint: file.Fingerprint}); err != nil || content == nil {
		return err
	}
	return s.sendContent(content)
}

func (s sender) sendContent(content io.Reader) error {
	for {
		n, err := io.ReadAtLeast(content, s.chunk, 1)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if err := s.out.Encode(s.chunk[:n]); err != nil || n == 0 {
			return err
		}
	}
}
