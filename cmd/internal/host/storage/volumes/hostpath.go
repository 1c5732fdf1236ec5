package volumes

import (
	"io/fs"
	"os"

	"github.com/minictl/minictl/runtime/volume"
)

// This file looks at the sources of bind mounts. Like volumes, they may be on a file system that does not answer.

// PathMode returns the type of the file at a path of this host.
func (s *Storage) PathMode(path string) (fs.FileMode, error) {
	info, err := s.PathInfo(path)
	if err != nil {
		return 0, err
	}
	return info.Mode(), nil
}

// PathInfo is os.Stat for a path of this host.
func (s *Storage) PathInfo(path string) (fs.FileInfo, error) {
	var info fs.FileInfo
	err := s.guard.Do(path, func() (err error) {
		info, err = os.Stat(path)
		return err
	})
	if err != nil {
		return nil, err
	}
	return info, nil
}

// PathSize returns the disk space that the files in a directory of this host take.
func (s *Storage) PathSize(dir string) (int64, error) {
	var size int64
	err := s.guard.Run(dir, slowLimit, func(alive func()) (err error) {
		size, err = volume.AllocatedIn(dir+"/", alive) // the slash makes the walk follow a symbolic link
		return err
	})
	if err != nil {
		return 0, err
	}
	return size, nil
}

// PathsOutside returns the paths that a symbolic link leads out of a directory of this host.
func (s *Storage) PathsOutside(dir string, paths []string) (outside []string) {
	place := volume.PlaceOf(s.guard, dir)
	for _, path := range paths {
		if _, isInside := place.PathTo(volume.PlaceOf(s.guard, path)); !isInside {
			outside = append(outside, path)
		}
	}
	return outside
}
