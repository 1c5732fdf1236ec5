//go:build unix

package foldersync

import (
	"io/fs"
	"syscall"
	"time"

	statfs "github.com/containerd/continuity/fs"
)

// changeTime returns when a file was last changed. Unlike the modification time, no program can set it.
func changeTime(info fs.FileInfo) time.Time {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return info.ModTime()
	}
	changed := statfs.StatCtime(stat)
	return time.Unix(changed.Unix())
}
