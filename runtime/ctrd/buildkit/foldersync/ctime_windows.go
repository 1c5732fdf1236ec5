package foldersync

import (
	"io/fs"
	"time"
)

// changeTime returns the modification time, which is all that a file's attributes have here.
func changeTime(info fs.FileInfo) time.Time { return info.ModTime() }
