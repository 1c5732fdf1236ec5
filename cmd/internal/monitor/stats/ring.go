package stats

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
)

// ring is a ring buffer in a file, with one fixed-size slot per period. A new period overwrites the oldest. The file is
// never synced: after a power cut, a slot with a wrong checksum is a gap in the charts. The type minute serves both for
// a start, counted from the Unix epoch, and for the length of a period.
type ring struct {
	file     *os.File
	period   minute
	slots    int64
	slotSize int64
}

// slot is one period's encoded samples, as read from a ring.
type slot struct {
	start, end minute
	recorded   uint64 // the number of its minutes in which an HTTP proxy has reported its request counters
	frame      []byte // the encoded samples
}

// slotHeader precedes the frame, in little-endian order.
type slotHeader struct {
	Checksum uint32 // of the rest of the header, and the frame
	Start    int64
	Recorded uint16
	Length   uint16
}

const (
	checksumSize = 4
	headerSize   = 16
)

func (r ring) capacity() int { return int(r.slotSize) - headerSize }

func (r ring) offset(start minute) int64 { return int64(start/r.period) % r.slots * r.slotSize }

// header returns the header at a period's offset, or zero if there is none. It may belong to another period.
func (r ring) header(start minute) (header slotHeader) {
	_ = binary.Read(io.NewSectionReader(r.file, r.offset(start), headerSize), binary.LittleEndian, &header)
	return header
}

func (r ring) read(start minute) (s slot, exists bool) {
	header := r.header(start)
	if minute(header.Start) != start {
		return slot{}, false
	}

	whole := make([]byte, headerSize+int(header.Length))
	if _, err := r.file.ReadAt(whole, r.offset(start)); err != nil || crc32.ChecksumIEEE(whole[checksumSize:]) != header.Checksum {
		return slot{}, false
	}
	return slot{start: start, end: start + r.period, recorded: uint64(header.Recorded), frame: whole[headerSize:]}, true
}

func (r ring) write(start minute, recorded uint64, f frame) error {
	encoded := f.encode(r.capacity())
	whole, err := binary.Append(nil, binary.LittleEndian, slotHeader{Start: int64(start), Recorded: uint16(recorded), Length: uint16(len(encoded))})
	if err != nil {
		return err
	}
	whole = append(whole, encoded...)
	binary.LittleEndian.PutUint32(whole, crc32.ChecksumIEEE(whole[checksumSize:]))

	_, err = r.file.WriteAt(whole, r.offset(start))
	return err
}
