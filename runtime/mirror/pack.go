package mirror

import (
	"bytes"
	"fmt"
	"os"
	"slices"
)

// A pack file has the data of the blocks that one version of a Repository has added. A small file is a single short block, so
// neighbouring blocks are read and written together.

// maxOpenPacks bounds the descriptors and buffers of a blockReader.
const maxOpenPacks = 16

// blockReader reads blocks from the pack files of a Repository.
type blockReader struct {
	repo  Repository
	packs map[int]*openPack
}

type openPack struct {
	file   *os.File
	window []byte // the part that was read last
	start  int64  // of window in file
}

func (r Repository) newBlockReader() *blockReader {
	return &blockReader{repo: r, packs: map[int]*openPack{}}
}

// read returns a block's data, verified. It is valid until the next call.
func (br *blockReader) read(b *row) ([]byte, error) {
	var data []byte
	pack, err := br.open(b.Pack)
	if err == nil {
		data, err = pack.read(b.At, min(max(b.Len, 0), blockSize))
	}

	if err != nil {
		return nil, fmt.Errorf("%w: %v", errDamaged, err) //nolint:errorlint // callers must not see io.EOF
	}
	if checksum(data) != b.CRC {
		return nil, fmt.Errorf("%w: %s differs at byte %d", errDamaged, pack.file.Name(), b.At)
	}
	return data, nil
}

func (br *blockReader) open(n int) (*openPack, error) {
	if pack := br.packs[n]; pack != nil {
		return pack, nil
	}
	if len(br.packs) == maxOpenPacks {
		br.close()
	}

	f, err := os.Open(br.repo.path(n, packExt))
	if err != nil {
		return nil, err
	}
	br.packs[n] = &openPack{file: f}
	return br.packs[n], nil
}

func (br *blockReader) close() {
	for _, pack := range br.packs {
		_ = pack.file.Close() // it was only read
	}
	clear(br.packs)
}

// read reads ahead, and the further the longer the reads have been in sequence.
func (p *openPack) read(at int64, size int) ([]byte, error) {
	offset := at - p.start
	isInSequence := offset >= 0 && offset <= int64(len(p.window))
	if isInSequence && int(offset)+size <= len(p.window) {
		return p.window[offset:][:size], nil
	}

	windowSize := size
	if isInSequence {
		windowSize = min(size+2*len(p.window), bufferSize)
	}
	p.window = slices.Grow(p.window[:0], windowSize)[:windowSize]
	n, err := p.file.ReadAt(p.window, at)
	p.window, p.start = p.window[:n], at
	if n < size { // an error further on is another block's
		return nil, err
	}
	return p.window[:size], nil
}

// packWriter appends blocks to a new pack file, and reads them back.
type packWriter struct {
	file             *os.File
	written          int64
	pending, checked []byte
	dirty            dirty // starts the writeback early
	isTemporary      bool  // the file may be gone before it has reached the disk
}

// add returns the block's offset in the pack file.
func (w *packWriter) add(data []byte) (at int64, err error) {
	at = w.written + int64(len(w.pending))
	w.pending = append(w.pending, data...)
	if len(w.pending) >= bufferSize {
		err = w.flush()
	}
	return at, err
}

func (w *packWriter) flush() error {
	if _, err := w.file.WriteAt(w.pending, w.written); err != nil {
		return err
	}
	w.checked = slices.Grow(w.checked[:0], len(w.pending))[:len(w.pending)]
	if _, err := w.file.ReadAt(w.checked, w.written); err != nil {
		return err
	}
	if !bytes.Equal(w.checked, w.pending) {
		return fmt.Errorf("%s after byte %d: %w", w.file.Name(), w.written, errDiffers)
	}

	if !w.isTemporary {
		w.dirty.wrote(w.file, len(w.pending))
	}
	w.written += int64(len(w.pending))
	w.pending = w.pending[:0]
	return nil
}
