package fswatch

import (
	"encoding/binary"
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// FileID is a file's inode number. Two files with one ID only cause an unchanged file to count as changed.
type FileID uint64

// Entry is a name in a directory.
type Entry struct {
	Dir  FileID
	Name string
}

// Changes are what a Watcher has collected.
type Changes struct {
	Files   map[FileID]bool // files and directories whose contents, attributes or link counts may have changed
	Entries map[Entry]bool  // names that were created, removed or renamed
}

func newChanges() Changes { return Changes{Files: map[FileID]bool{}, Entries: map[Entry]bool{}} }

// Identify returns the ID by which events name a file, which may be open with O_PATH, and the ID of its mount.
func Identify(f *os.File) (id FileID, mount int, err error) {
	handle, mount, err := unix.NameToHandleAt(int(f.Fd()), "", unix.AT_EMPTY_PATH)
	if err != nil {
		return 0, 0, os.NewSyscallError("name_to_handle_at", err)
	}
	return idOf(handle.Bytes()), mount, nil
}

// idOf returns the number with which the handles of ext4, XFS and Btrfs begin. A generation of four bytes follows it, at least.
func idOf(handle []byte) FileID {
	switch {
	case len(handle) >= 8+4:
		return FileID(binary.NativeEndian.Uint64(handle))
	case len(handle) >= 4:
		return FileID(binary.NativeEndian.Uint32(handle))
	}
	return 0
}

// The offsets in struct fanotify_event_metadata, and in the struct fanotify_event_info_fid records that follow it.
const (
	eventVersionAt = 4
	eventMaskAt    = 8

	recordSizeAt       = 2
	recordHandleSizeAt = 12
	recordHandleAt     = 20
)

var errMalformed = errors.New("malformed fanotify event")

// addEvents adds the events of one read from fanotify. Each event is a header that begins with the event's total
// length, followed by at least one record.
func (c Changes) addEvents(events []byte) error {
	for len(events) > 0 {
		if len(events) < unix.FAN_EVENT_METADATA_LEN || events[eventVersionAt] != unix.FANOTIFY_METADATA_VERSION {
			return errMalformed
		}
		mask := binary.NativeEndian.Uint64(events[eventMaskAt:])
		if mask&unix.FAN_Q_OVERFLOW != 0 {
			return ErrOverflow
		}
		size := int(binary.NativeEndian.Uint32(events))
		if size <= unix.FAN_EVENT_METADATA_LEN || size > len(events) {
			return errMalformed
		}

		if err := c.addRecords(mask, events[unix.FAN_EVENT_METADATA_LEN:size]); err != nil {
			return err
		}
		events = events[size:]
	}
	return nil
}

// addRecords adds the records of one event, whose kinds of change are in mask. A record is a fixed header, a file
// handle and, for some types, a name.
func (c Changes) addRecords(mask uint64, records []byte) error {
	for len(records) > 0 {
		if len(records) < recordHandleAt { // the handle follows the header, so its offset is the header's length
			return errMalformed
		}
		size := int(binary.NativeEndian.Uint16(records[recordSizeAt:]))
		handleEnd := recordHandleAt + int(binary.NativeEndian.Uint32(records[recordHandleSizeAt:]))
		if size > len(records) || handleEnd > size {
			return errMalformed
		}

		id := idOf(records[recordHandleAt:handleEnd])
		name := unix.ByteSliceToString(records[handleEnd:size])
		// The first byte is the record's type. A DFID_NAME record has a directory's handle and a name in that
		// directory, where "." is the directory itself. Any other record has the handle of the changed file.
		isOwnHandle := records[0] != unix.FAN_EVENT_INFO_TYPE_DFID_NAME || name == "."
		if isOwnHandle {
			c.Files[id] = true
		} else if mask&entryEvents != 0 { // the name was created, deleted or renamed
			c.Entries[Entry{Dir: id, Name: name}] = true
		}
		records = records[size:]
	}
	return nil
}
