package mirror

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"hash"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Summary describes a version of a Repository. It is part of the version's tree file.
type Summary struct {
	// Digest is a hash of the names, contents, owners, modes and attributes. Two versions of one repository have the same digest if they
	// differ at most in their files' times.
	Digest []byte
	// Times is a hash of the files' modification times. Versions with the same Digest and Times have the same archive.
	Times []byte
	// Used has the byte ranges of the version's blocks, by the number of their pack file.
	Used map[int][]archive.Extent
}

// Size returns the bytes in the version's files.
func (s Summary) Size() int64 { return s.AddedAfter(0) }

// AddedAfter returns how many of the version's bytes were added by versions later than n.
func (s Summary) AddedAfter(n int) (size int64) {
	for pack, parts := range s.Used {
		if pack <= n {
			continue
		}
		for _, part := range parts {
			size += part.Len()
		}
	}
	return size
}

// summarizer computes a Summary from a version's rows.
type summarizer struct {
	used   map[int][]archive.Extent
	digest hash.Hash
	times  hash.Hash
	buf    *bufio.Writer // to digest
	enc    *encoder      // to buf
}

func newSummarizer() *summarizer {
	s := &summarizer{used: map[int][]archive.Extent{}, digest: sha256.New(), times: sha256.New()}
	s.buf = bufio.NewWriter(s.digest)
	s.enc = newEncoder(s.buf)
	return s
}

func (s *summarizer) add(is *row) error {
	if is.isBlock() {
		s.used[is.Pack] = extend(s.used[is.Pack], archive.Extent{Start: is.At, End: is.At + int64(is.Len)})
		return s.enc.row(&row{Offset: is.Offset, Len: is.Len, Hash: is.Hash, CRC: is.CRC})
	}

	var mtime [16]byte
	sec, nsec := is.Entry.Mtime.Unix()
	binary.BigEndian.PutUint64(mtime[:], uint64(sec))
	binary.BigEndian.PutUint64(mtime[8:], uint64(nsec))
	s.times.Write(mtime[:])

	timeless := *is.Entry
	timeless.Mtime, timeless.Stamp = unix.Timespec{}, stamp{}
	if !timeless.hasBlocks() {
		timeless.Size = 0 // a directory's depends on its past
	}
	return s.enc.row(&row{Entry: &timeless}) // the path follows from the order of the names
}

func (s *summarizer) finish() Summary {
	_ = s.buf.Flush() // a hash never fails
	return Summary{Digest: s.digest.Sum(nil), Times: s.times.Sum(nil), Used: s.used}
}
